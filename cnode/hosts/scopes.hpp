// Native scopes for native code and for the application beside us: one process, named remora_scopes so that those of other
// nodes reach it, which hosts a core (scope/core) for each scope.
//
//   scopes.start("devices", {});
//   scopes.put("devices", {.key = key, .who = pid, .metadata = m}, [](scope::answer const& a) { .. });
//   if (auto const* const s = scopes.find("devices")) s->find(key)
//
// Messages are terms, {remora_scope, Scope, Message}, and go as they are: the core writes one for all who follow its log.
// Processes of this node are watched here; those of the application's VM by the VM itself, which tells their ends many
// at a time.
#pragma once

#include "base/setting.hpp"
#include "hosts/gateway.hpp"
#include "node/core.hpp"
#include "scope/core.hpp"

#include <cstdint>
#include <functional>
#include <memory>
#include <set>
#include <string>
#include <string_view>
#include <vector>

namespace remora::hosts {

struct scopes_limits {
  scope::limits scope{};
  std::size_t scopes_max = 256;
};

class scopes {
public:
  using done = std::function<void(scope::answer const&)>;
  enum class started : std::uint8_t { ok, running, limit };

  explicit scopes(node::core& node, scopes_limits limits = {});
  void set_clock(std::function<std::int64_t()> unix_ms); // else the time since the node was made
  void set_gateway(gateway const& way);

  // `restoring`: the VM will tell what it had, by restore() and then restored(). `running`: it was, and stays as it is.
  started start(std::string_view scope, scope::options const& o, bool restoring = false);
  bool stop(std::string_view scope); // others hear of it. False: there is none
  void stop_all();
  std::vector<std::string> names() const; // sorted
  scope::core const* find(std::string_view scope) const;
  std::size_t count() const;
  bool are_whole() const;                                         // See scope::core::is_whole().
  bool are_all_vms_among(std::set<etf::atom> const& nodes) const; // See scope::core::vms_with_entries().
  void recheck();

  // False: there is no such scope, and nobody is answered. The ids of these events are set here.
  bool put(std::string_view scope, scope::put p, done told);
  bool drop(std::string_view scope, scope::drop d, done told);
  bool restore(std::string_view scope, std::vector<scope::restore> const& all);
  bool restore(std::string_view scope, scope::restore entry, done told);
  bool restored(std::string_view scope);
  // In every scope, the VM's entries that are not restored between these two calls are dropped.
  void begin_replay(std::string const& vm, std::uint32_t creation);
  void end_replay();
  void ended(std::vector<etf::pid> const& all); // processes of the VM, in every scope

  // What becomes of entries, before anybody is answered; and which scopes there are.
  void observe(std::function<void(std::string_view scope, scope::news const&)> told);
  void observe_running(std::function<void(std::string_view scope, bool on)> told);

  // From outside.
  void vm_here(std::string const& vm, std::uint32_t creation);
  void vm_gone();
  void vm_beat(bool resumed);          // See scope::vm_beat.
  void dead(std::string const& node);  // membership is sure
  void vm_dead(std::string const& vm); // It hangs, says membership. Its companion may live.
  void vm_alive(std::string const& vm);
  void forget_dead_vms();

private:
  struct shared;
  std::shared_ptr<shared> all_;
};

} // namespace remora::hosts
