// Global names for native code, and the processes that take part in OTP's `global` for this node: the name
// server, registered as global_name_server, its locker and its registrar. What they do is decided in global/;
// this forwards their mailboxes and carries out the effects.
//
//   auto const name = etf::make(etf::am("printer"));
//   auto const outcome = co_await service.names().register_name(me, name, me.pid());
//   if (outcome.said != hosts::names::outcome::what::yes) me.exit("name_taken");
//   if (auto const* const pid = service.names().whereis(name)) me.send(*pid, request);
//
// All of it from a process of the node or a function that it runs, once the node runs. Names are terms; any
// node of the cluster finds them with global:whereis_name/1, and the other way round.
#pragma once

#include "base/histogram.hpp"
#include "global/core.hpp"
#include "hosts/vm_names.hpp"
#include "node/core.hpp"

#include <functional>
#include <memory>
#include <optional>
#include <vector>

namespace remora::hosts {

class names {
public:
  // How a request ended. `timeout`: the member `node` did not answer within call_timeout, and the request was
  // undone on all nodes. `busy`: requests_max requests wait already.
  using outcome = global::outcome;

  names(node::core& node, global::options options);

  // global:register_name/3: yes when every member of the cluster has the name; no when it is taken (the
  // outcome has the pid), or when the process has one already. `method` decides which process keeps the name when two
  // clusters that both have it become one. It first waits until the node has the names of its peers.
  node::task<outcome> register_name(node::self me, etf::term name, etf::pid pid,
                                    global::policy method = {}) const;
  node::task<outcome> re_register_name(node::self me, etf::term name, etf::pid pid,
                                       global::policy method = {}) const;
  node::task<outcome> unregister_name(node::self me, etf::term name) const;
  // global:register_name_external/3, for a process on a node without `global`. The name server links to it, so that it
  // learns when this node stops. A hidden companion raises `notsup`.
  node::task<outcome> register_name_external(node::self me, etf::term name, etf::pid pid,
                                             etf::term method) const;

  // nullptr: nobody has it. Valid until the process waits.
  etf::pid const* whereis(etf::view name) const;
  bool send(node::self me, etf::view name, etf::term const& message) const; // false: nobody has it
  std::vector<etf::term> registered_names() const;
  std::vector<etf::atom> known() const;     // the nodes that share our names, without this one; sorted
  std::vector<std::string> joining() const; // These nodes wait for the lock of a join.
  bool joined() const;                      // global/core.hpp
  global::options const& options() const;
  std::size_t count() const;               // of registered names
  std::uint64_t clashes() const;           // names that two clusters had when they met, since the start
  base::histogram const& requests() const; // registrations and their like: how long their callers waited

  // global:set_lock/3, del_lock/2, trans/4: `me` holds {Resource, Requester} on these nodes until it lets go,
  // or ends. Without nodes: on all that share our names, and here. Two requesters exclude each other; one may
  // be many processes.
  struct lock {
    etf::term resource;
    etf::term requester;
  };
  static constexpr int for_ever = -1;
  node::task<bool> set_lock(node::self me, lock id, std::vector<etf::atom> nodes = {},
                            int retries = for_ever) const;
  node::task<> del_lock(node::self me, lock id, std::vector<etf::atom> nodes = {}) const;
  // Runs `work` while it holds the lock; false when the lock was not to be had.
  node::task<bool> trans(node::self me, lock id, std::function<node::task<>()> work,
                         std::vector<etf::atom> nodes = {}, int retries = for_ever) const;

  // A policy of native code: asked with the name, the pid of the joining node and the pid that was here; says
  // which keeps it. Its answer counts for callback_time; without one the lower pid stays.
  using callback = std::function<node::task<std::optional<etf::pid>>(node::self, etf::term name,
                                                                     etf::pid theirs, etf::pid ours)>;
  global::policy policy_by(callback decide) const;

  // Turns on the wait of hosts/names_sync.hpp. `is_starting` says whether the node still expects its first connections.
  void sync_before_requests(std::function<bool()> is_starting) const;
  // Waits until this node has the names of a connected peer, for call_timeout at most.
  node::task<> await_join(node::self me, etf::atom peer) const;
  // The visible peers that have been found to take no part in `global`. It asks the others that have not joined.
  std::vector<etf::atom> outsiders(node::self me) const;

  // Once that gateway is active, the names are those of the VM.
  void set_gateway(gateway const& way) const;
  vm_names& of_vm() const;

  // For the door, for rpc, and for the mirror.
  using done = std::function<void(outcome const&)>;
  void ask(global::request::what wanted, etf::term name, etf::pid pid, global::policy method,
           done told) const;
  void ask(global::request request, done told) const; // The id is set here.
  void withdraw(global::withdrawal const& what) const;
  void check_claims(global::claims_check const& what) const;
  std::optional<etf::term> list_claims(etf::view arguments) const; // global/claims.hpp
  node::task<etf::term> resolve(node::self me, etf::term method, etf::term name, etf::pid theirs,
                                etf::pid ours) const;
  // The connection to that node will be closed on purpose: neither end is to report it as lost.
  void part(etf::atom const& node) const;
  // That node is not redialled as a missing link until it connects again. Call it before the connection closes.
  void keep_apart(etf::atom const& node) const;
  bool is_kept_apart(etf::atom const& node) const;
  void set_discovery(global::discovery_state now) const;
  void set_dialler(mesh_dialler dialler) const;
  void turn_off_connect_all() const;
  void note_companion(etf::atom const& node, etf::atom const& vm) const;
  void note_only_dials(etf::atom const& node) const;
  void set_app_hangs(bool hangs) const;
  std::vector<global::missing_link> missing_links() const; // global/mesh.hpp
  // All that becomes of names, in the step in which it happens, before anybody is told of it. No pid: nobody
  // has the name any more.
  void observe(std::function<void(etf::view name, etf::pid const* pid)> told) const;
  void for_each(std::function<void(etf::view name, etf::pid const& pid)> const& look) const;

private:
  struct shared;
  node::task<outcome> request(node::self me, global::request::what wanted, etf::term name, etf::pid pid,
                              global::policy method, etf::term external_method = {}) const;
  std::shared_ptr<shared> all_;
};

} // namespace remora::hosts
