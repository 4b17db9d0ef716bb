#include "global/state.hpp"

#include "base/check.hpp"
#include "etf/print.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>

namespace remora::global {

using etf::am;
using etf::make;
using etf::tup;

state::state(std::array<etf::pid, roles> all_pids, std::uint32_t our_creation, options o, std::uint64_t seed)
    : opts(o), us(all_pids[0].node), pids(std::move(all_pids)), creation(our_creation), random(seed),
      last_id_(random.below(std::uint64_t{1} << 40U)) {}

void state::begin(base::time_point now, etf::atom speaker) {
  base::check(emitted_.empty(), "global: one event at a time");
  now_ = now;
  speaker_ = std::move(speaker);
}

void state::end(effects& out) {
  for (auto const& holder : std::exchange(announced_, {}))
    for (auto const& [node, version] : nodes.known()) ask_to_compare(node, holder);
  if (out.empty()) return std::swap(out, emitted_); // as a rule
  std::move(emitted_.begin(), emitted_.end(), std::back_inserter(out));
  emitted_.clear();
}

// Nodes that a third one introduces exchange no names, and the member may have missed writes for this node's VM.
void state::member_came(etf::atom const& node) {
  doubt_rows_of(node);
  if (auto const vm = nodes.app()) *vm == node ? announce_claims_of(node) : ask_to_compare(node, *vm);
}

void state::announce_claims_of(etf::atom const& holder) { announced_.insert(holder); }

void state::ask_to_compare(etf::atom const& node, etf::atom const& holder) {
  if (nodes.is_up(node))
    emit(send{role::registrar, etf::destination(native_name, node.text()),
              make(tup(am("compare_with"), holder)), false});
}

etf::atom const& state::boss() const {
  auto const& known = nodes.known();
  return known.empty() || known.rbegin()->first < us ? us : known.rbegin()->first;
}

// A join introduces both sides' members to each other. Without connect_all there is none, except where a companion
// was set up to share names: it runs discovery, or was connected to another companion.
bool state::may_join(etf::atom const& n) const {
  return opts.connect_all || (nodes.app() && (discovery.running || nodes.vm_of(n)));
}

int state::version_of(etf::atom const& n) const {
  if (n == us) return protocol_version;
  for (auto const* const table : {&nodes.known(), &nodes.pending()})
    if (auto const found = table->find(n); found != table->end()) return found->second;
  return 0;
}

std::uint32_t state::creation_of(etf::atom const& n) const {
  if (n == us) return creation;
  auto const found = nodes.up().find(n);
  return found == nodes.up().end() ? 0 : found->second;
}

void state::cast(role as, etf::atom const& node, etf::view message, bool dial) {
  emit(send{as, etf::destination(server_name, node.text()), make(tup(am("$gen_cast"), message)), dial});
}

void state::send_plain(etf::atom const& node, etf::term message) {
  emit(send{role::name_server, etf::destination(server_name, node.text()), std::move(message), false});
}

void state::complain(std::string_view about, etf::view what) {
  if (complaints_.contains(about) || complaints_.size() >= opts.limit.complaints_max) return;
  complaints_.emplace(about);
  log(notice::level::warning,
      fmt::format("global: {}: {}", about, etf::print(what, {.depth = 20, .bytes_max = 400})));
}

bool state::set_lock(etf::view resource, etf::view requester, etf::pid const& holder) {
  if (!locks_.free_for(resource, requester)) return false;
  if (locks_.holds(resource, holder)) return true;
  // When two partitions join, OTP dials all of their missing links at once, and those handshakes time out on a busy
  // machine. So joins, whose requester is the list of two lockers, wait until the dialler has made the links.
  if (discovery.is_behind && resource.is_atom("global") && requester.list()) return false;
  auto const* const lock = locks_.find(resource);
  if (locks_.holders() >= opts.limit.all_holders_max) return false;
  bool const full = lock != nullptr ? lock->holders.size() >= opts.limit.holders_max
                                    : locks_.size() >= opts.limit.locks_max ||
                                          resource.bytes().size() + requester.bytes().size() >
                                              opts.limit.locks_bytes_max - locks_.bytes();
  if (full) {
    complain("no room for one more lock or holder", *make(holder));
    return false;
  }
  locks_.add(resource, requester, holder);
  watch_pid(holder);
  return true;
}

void state::del_lock(etf::view resource, etf::view requester, etf::pid const& holder) {
  if (locks_.remove(resource, requester, holder, false)) unwatch_pid(holder);
}

// global.erl, lock_still_set/3.
bool state::lock_still_set(authority who) const {
  auto const* const lock = locks_.global();
  if (lock == nullptr) return !locks_.global_lock_down();
  if (who.caller != nullptr)
    return std::find(lock->holders.begin(), lock->holders.end(), *who.caller) != lock->holders.end();
  return *lock->requester == who.requester;
}

// global.erl, insert_global_name/6: what was there is replaced, and gone too when the lock is.
void state::insert(entry e, authority who) {
  bool const is_write = who.caller != nullptr;
  bool const is_locked = lock_still_set(who);
  if (!is_write && claims_.is_released(*e.name, e.pid)) return;
  if (auto const* const own = claims_.displaced.find(*e.name); own != nullptr && own->pid == e.pid) {
    if (!e.own && *own->method == *e.method) e.own = own->own;
    if (is_locked) undisplace(*e.name);
  }
  if (is_write) {
    end_claim(*e.name);
    claims_.renew(e, now_);
    doubt_write_for(e.pid.node);
  }
  auto const* const old = names_.find(*e.name);
  if (!is_write && old != nullptr && (old->pid != e.pid || !is_locked)) displace(*old);
  if (!is_locked) {
    unsettle(); // others may have let it in
    doubt_rows_of(e.pid.node);
    return remove(*e.name);
  }
  if (!is_write) doubt_rows_of(e.pid.node);
  if (!is_write && e.pid.node == us && (old == nullptr || old->pid != e.pid)) announce_claims_of(us);
  auto const others = names_.bytes() - (old != nullptr ? names_table::bytes_of(*old) : 0);
  if ((old == nullptr && names_.size() >= opts.limit.names_max) ||
      names_table::bytes_of(e) > opts.limit.names_bytes_max - others) {
    if (old != nullptr && old->pid != e.pid) remove(*e.name); // that one has it no more
    return complain("no room for one more name", *make(e.pid));
  }
  if (old != nullptr) {
    if (old->pid == e.pid && !e.own && *old->method == *e.method) e.own = old->own;
    if (old->pid == e.pid && old->is_written_here) e.is_written_here = true;
    if (old->pid != e.pid) {
      unwatch_pid(old->pid);
      watch_pid(e.pid);
    }
  } else {
    watch_pid(e.pid);
  }
  e.inserted_at = now_;
  names_.put(std::move(e));
}

// After a loss, a writer may lack the holder, whose claim then differs from the row. A join corrects only the nodes that
// take part in it, and a node without a VM makes no regular comparisons.
void state::doubt_write_for(etf::atom const& holder) {
  if (holder != speaker_ && !nodes.app() && missing_rows.are_possible(now_)) doubt_rows_of(holder);
}

void state::erase(etf::view name) {
  if (auto const* const row = names_.find(name)) doubt_write_for(row->pid.node);
  end_claim(name);
  remove(name);
}

void state::drop_rows_of(std::map<etf::atom, base::time_point> const& holders) {
  std::vector<etf::term> names;
  for (auto const& row : names_)
    if (auto const holder = holders.find(row.pid.node);
        holder != holders.end() && row.inserted_at <= holder->second)
      names.push_back(row.name);
  for (auto const& name : names) remove(*name);
}

void state::end_claim(etf::view name) {
  for (auto const* const row : {names_.find(name), claims_.displaced.find(name)})
    if (row != nullptr && row->pid.node == us) claims_.release(*row, now_);
  undisplace(name);
}

void state::displace(entry const& row) {
  doubt_rows_of(row.pid.node);
  if (row.pid.node != us) return;
  if (claims_.displaced.size() == 0) claims_.has_missed_a_node = false;
  watch_pid(row.pid);
  undisplace(*row.name);
  claims_.displaced.put(row);
}

void state::undisplace(etf::view name) {
  auto const* const row = claims_.displaced.find(name);
  if (row == nullptr) return;
  unwatch_pid(row->pid);
  claims_.displaced.erase(name);
}

void state::remove(etf::view name) {
  auto const* const old = names_.find(name);
  if (old == nullptr) return;
  auto const pid = old->pid;
  names_.erase(name);
  unwatch_pid(pid);
}

void state::ended(etf::pid const& p) {
  watched_.erase(p); // its watch has fired
  for (auto const& resource : locks_.of(p)) {
    auto const requester = locks_.find(*resource)->requester;
    locks_.remove(*resource, *requester, p, true);
  }
  for (auto const& name : claims_.displaced.of(p)) claims_.displaced.erase(*name);
  for (auto const& name : names_.of(p)) {
    if (claims_.displaced.find(*name) != nullptr) doubt_rows_of(us); // The rival is gone.
    names_.erase(*name);
  }
}

bool state::ours(etf::pid const& p) const { return std::find(pids.begin(), pids.end(), p) != pids.end(); }

void state::watch_pid(etf::pid const& p) {
  if (ours(p)) return; // they live as long as this does
  if (++watched_[p] == 1) emit(watch{role::name_server, p});
}

void state::unwatch_pid(etf::pid const& p) {
  auto const found = watched_.find(p);
  if (found == watched_.end() || --found->second > 0) return;
  watched_.erase(found);
  emit(unwatch{role::name_server, p});
}

} // namespace remora::global
