//// The options of a start. Each constructor compiles to a tuple that is tagged
//// with the name of the Erlang option, so no option depends on a position.
//// Erlang fills in the defaults of those that are left out.

import remora/binary
import remora/election
import remora/internal/source
import remora/log
import remora/membership

/// The parameters are types of the module `remora`, which imports this one.
pub type StartOption(visibility, setting) {
  Binary(binary.Binary)
  Companion(String)
  CookieFile(String)
  Config(String)
  Metrics(String)
  MetricsTokenFile(String)
  Visibility(visibility)
  ClusterId(String)
  Require(List(#(String, String)))
  PgScopes(List(String))
  LogLevel(log.Level)
  MaxNewAtoms(Int)
  StartTimeout(Int)
  CallTimeout(Int)
  DrainTimeout(Int)
  OrderedShutdown(Bool)
  AllowStandalone(Bool)
  Discovery(List(source.Source), List(setting))
  Membership(membership.Options)
  Election(election.Options)
}
