// The log of the application's VM: the entries that its processes hold, in the order in which the VM accepted them.
//
//   {entries, [Operation]}      [{Operation, Reason}]: those that were refused
//
//   {put, Scope, name | member, Key, Pid, Metadata, Stamp}     an entry of a native scope
//   {drop, Scope, name | member, Key, Pid, Reason}             Reason: dropped | ended | conflict
//   {join, Scope, Group, [Pid]}   {leave, Scope, Group, [Pid]}     memberships of a pg scope
//   {replay, Keeper}   replayed        What the VM does not repeat between the two is dropped. Its pg memberships last
//                                      as long as the process Keeper is reachable.
#include "door/answers.hpp"
#include "door/topics.hpp"

#include <array>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

namespace remora::door {

namespace {

class log_reader {
public:
  log_reader(hosts::scopes s, hosts::groups g, std::shared_ptr<logged_entry> logged)
      : scopes_(std::move(s)), groups_(std::move(g)), logged_(std::move(logged)) {}

  etf::term apply_all(etf::list_view operations, etf::atom const& vm) {
    etf::builder refused;
    std::size_t count = 0;
    while (auto const operation = operations.next()) {
      auto const why = apply(*operation, vm);
      logged_->reset();
      if (!why) continue;
      refused.tuple(2).copy(*operation).atom(*why);
      ++count;
    }
    batch_in(std::nullopt);
    etf::builder b;
    b.list(count).raw().append(refused.bytes());
    return b.nil().take();
  }

private:
  using refusal = std::optional<std::string_view>;

  refusal apply(etf::view operation, etf::atom const& vm) {
    if (auto const all = operation.tuple<4>()) return join_or_leave(*all);
    batch_in(std::nullopt);
    if (auto const all = operation.tuple<7>(); all && (*all)[0].is_atom("put")) return put(*all);
    if (auto const all = operation.tuple<6>(); all && (*all)[0].is_atom("drop")) return drop(*all);
    if (auto const all = operation.tuple<2>(); all && (*all)[0].is_atom("replay"))
      return begin_replay((*all)[1], vm);
    if (!operation.is_atom("replayed")) return "badarg";
    scopes_.end_replay();
    groups_.end_replay();
    return std::nullopt;
  }

  refusal begin_replay(etf::view keeper, etf::atom const& vm) {
    auto const pid = keeper.as_pid();
    if (!pid || pid->node != vm) return "badarg";
    scopes_.begin_replay(std::string(vm.text()), pid->creation);
    groups_.begin_replay(*pid);
    return std::nullopt;
  }

  refusal put(std::array<etf::view, 7> const& all) {
    auto const name = all[1].atom_text();
    auto const what = read_kind(all[2]);
    auto const who = all[4].as_pid();
    auto const stamp = all[6].unsigned_integer();
    if (!name || !what || !who || !stamp) return "badarg";
    auto const* const core = scopes_.find(*name);
    if (core == nullptr) return "no_scope";
    // The stream reports only a name's visible holder, so the echo is how the VM learns that another one is hidden now.
    if (*what == scope::kind::member || !core->find(all[3])) *logged_ = who;
    outcome_ = scope::outcome::ok;
    scopes_.restore(*name,
                    {.kind = *what,
                     .key = etf::term(all[3]),
                     .who = *who,
                     .metadata = etf::term(all[5]),
                     .stamp = *stamp},
                    [this](scope::answer const& a) { outcome_ = a.what; });
    return outcome_ == scope::outcome::ok ? refusal() : scope::name_of(outcome_);
  }

  // An entry that is not there is as the VM wants it, so only a malformed drop is refused.
  refusal drop(std::array<etf::view, 6> const& all) {
    auto const name = all[1].atom_text();
    auto const what = read_kind(all[2]);
    auto const who = all[4].as_pid();
    auto const why = read_reason(all[5]);
    if (!name || !what || !who || !why) return "badarg";
    *logged_ = who;
    scopes_.drop(*name,
                 {.kind = *what, .key = etf::term(all[3]), .who = *who, .why = *why, .if_holder = true},
                 [](scope::answer const&) {});
    return std::nullopt;
  }

  refusal join_or_leave(std::array<etf::view, 4> const& all) {
    auto const name = all[1].atom_text();
    auto const pids = pg::read_pids(all[3]);
    if (!name || !pids) return "badarg";
    batch_in(name);
    if (all[0].is_atom("leave")) {
      groups_.leave_logged(*name, all[2], *pids);
      return std::nullopt;
    }
    if (!all[0].is_atom("join")) return "badarg";
    auto const done = groups_.join_logged(*name, all[2], *pids);
    if (done == hosts::groups::outcome::ok) return std::nullopt;
    return done == hosts::groups::outcome::no_scope ? "no_scope" : "system_limit";
  }

  // A batch ends before any operation outside its pg scope, so other nodes get them all in the log's order.
  void batch_in(std::optional<std::string_view> pg_scope) {
    if (batched_ == pg_scope) return;
    if (batched_) groups_.end_batch(*batched_);
    batched_ = pg_scope;
    if (batched_) groups_.begin_batch(*batched_);
  }

  static std::optional<scope::reason> read_reason(etf::view v) {
    for (auto const why : {scope::reason::dropped, scope::reason::ended, scope::reason::conflict})
      if (v.is_atom(scope::name_of(why))) return why;
    return std::nullopt;
  }

  hosts::scopes scopes_;
  hosts::groups groups_;
  std::shared_ptr<logged_entry> logged_;
  std::optional<std::string> batched_;
  scope::outcome outcome_ = scope::outcome::ok;
};

} // namespace

void install_entries(router& requests, hosts::scopes const& s, hosts::groups const& g,
                     std::shared_ptr<logged_entry> const& logged) {
  requests.on("entries", 2,
              [reader = std::make_shared<log_reader>(s, g, logged)](node::self, ticket const& to,
                                                                    etf::view request) -> answer {
                auto const operations = request.element(1)->list();
                auto const vm = to.speaker();
                if (!operations || !vm) return error("badarg");
                return reader->apply_all(*operations, *vm);
              });
}

} // namespace remora::door
