// The logs of others, each over its owner's own connection. What differs is written over what readers have; what an owner
// has not mentioned when it is through is swept away, a part of the table at a time.
#include "base/node_name.hpp"
#include "scope/core.hpp"

#include "base/check.hpp"
#include "etf/normal.hpp"
#include "scope/peer.hpp"

#include <algorithm>

namespace remora::scope {

namespace {
constexpr std::size_t ack_every = 16; // messages; a window has more
constexpr auto ack_pause = std::chrono::milliseconds(100);
constexpr auto retry_backoff_min = std::chrono::milliseconds(500); // It is below the default claim_wait.
constexpr base::duration retry_backoff_max = std::chrono::seconds(30);
constexpr auto unmet_owners_interval = std::chrono::seconds(2);

// Is the entry still the claim that was made with this stamp, and shown to nobody?
bool still_waits(entry const& e, owner_id owner, std::uint64_t stamp) {
  return e.used() && e.owner == owner && e.claimed && e.stamp == stamp;
}
} // namespace

void core::ask(peer& p) {
  p.asked_at = now_;
  send_have(p, retry_backoff_min);
}

void core::send_have(peer& p, base::duration backoff) {
  stop_following(p);
  p.session = p.fetch = ++last_session_;
  p.unmet_owners.clear();
  p.retry_backoff = backoff;
  p.retry_at = now_ + backoff;
  emit(send{
      p.node,
      write_(have{
          .session = p.session, .self = log_.incarnation(), .incarnation = p.incarnation, .seq = p.seq})});
}

// A node drops the request if it has not started any scope yet, although the connection stays up. Each retry begins a new
// session, so the backoff must grow until a slow peer's answer can arrive in time.
void core::retry(peer& p) { send_have(p, std::min(2 * p.retry_backoff, retry_backoff_max)); }

// What is still missing is not behind the last operation.
void core::stop_following(peer& p) {
  p.open = false;
  p.retry_at.reset();
  p.asks_again = false;
  p.ack_at.reset();
  p.unacknowledged = 0;
  if (std::exchange(p.fetching, std::nullopt)) p.incarnation = 0;
}

// A peer names a dead owner until their connection times out, and only a new answer shows that it has.
std::optional<base::time_point> core::owners_due(peer const& p) const {
  if (p.unmet_owners.empty() || !follows(p.node)) return std::nullopt;
  return p.owners_named_at + unmet_owners_interval;
}

void core::on(peer& p, owners const& m) {
  p.unmet_owners.clear();
  p.owners_named_at = now_;
  auto nodes = m.nodes;
  while (auto const item = nodes.next()) {
    auto const name = item->atom_text();
    if (!name) return refuse(p, "an owner that is no node name");
    if (p.unmet_owners.size() >= limits_.peers_max) return refuse(p, "more owners than peers_max");
    etf::atom node(*name);
    auto const* const owner = find_peer(node);
    if (owner == nullptr || !owner->connected()) p.unmet_owners.push_back(std::move(node));
  }
}

void core::on(peer& p, log_begins const& m) {
  if (m.session != p.session) return; // to a question of before
  if (!m.sums && (m.incarnation != p.incarnation || m.seq < p.seq))
    return refuse(p, "a log that goes on from elsewhere");
  auto const vm = m.vm == self_.vm.text() ? std::string_view() : m.vm; // ours speaks through this node alone
  if (p.vm != vm) {
    if (!may_speak_for(p, vm)) return refuse(p, "a VM that another companion speaks for");
    if (p.entries.count > 0 && !(p.vm.empty() && !m.sums)) { // their pids would get this one's name
      stop_following(p);
      drop_all(p, reason::gone);
      p.asks_again = true;
      return;
    }
  }
  if (!vm.empty() && dead_vms_.contains(etf::atom(vm))) {
    p.vm = etf::atom(vm);
    return; // The request is repeated, so a companion that gets another VM is followed again.
  }
  bool const before = p.caught_up();
  p.open = true;
  p.retry_at.reset();
  p.until.reset();
  p.ask_vm_at.reset();
  p.target = m.seq;
  if (std::exchange(p.marked, false)) emit(unreachable{.node = p.node, .vm = p.vm, .now = false});
  if (m.sums) {
    p.incarnation = m.incarnation;
    p.seq = m.seq;
    p.settled = 0;
    p.claims.clear();
  }
  if (p.vm != vm) p.vm = etf::atom(vm);
  auto claims = m.claims;
  while (auto const item = claims.next()) {
    auto const pair = item->tuple<2>();
    auto const seq = pair ? (*pair)[0].unsigned_integer() : std::nullopt;
    auto const o = seq ? read_operation((*pair)[1]) : std::nullopt;
    if (!o || o->does != operation::what::claim) return refuse(p, "a claim that is none");
    if (m.sums && !carry_out(p, *o, *seq)) return;
    auto const at = of_owner(table_.first(kind::name, o->key, table::hash_of(o->key)), p.id);
    if (at != nowhere) touch(at); // also if it was here: an objection may have been lost
  }
  if (m.sums) fetch(p, *m.sums);
  settle_theirs(p, m.settled);
  if (!before && p.caught_up()) judge_postponed();
  acknowledge(p, true);
}

// Nobody asks the VM. Of two companions that say it is theirs, the one on its host is believed; both where that says nothing:
// the VM may have had another one before.
bool core::may_speak_for(peer const& p, std::string_view vm) {
  if (vm == self_.node.text()) return false;
  bool const is_near = base::host_of(p.node.text()) == base::host_of(vm);
  bool may = true;
  each_peer([&](peer& q) {
    if (vm.empty() || q.id == p.id || !q.open) return;
    bool const other_is_near = base::host_of(q.node.text()) == base::host_of(vm);
    if (q.node == vm || (q.vm == vm && other_is_near && !is_near))
      may = false;
    else if (q.vm == vm && is_near && !other_is_near)
      refuse(q, "a VM that another companion speaks for");
  });
  return may;
}

void core::on(peer& p, ops const& m) {
  if (!p.open || m.incarnation != p.incarnation) return;
  if (m.first > p.seq + 1) return refuse(p, "operations that do not follow on those before");
  auto seq = m.first - 1;
  auto all = m.all;
  bool claims = false;
  while (auto const item = all.next()) {
    if (++seq <= p.seq) continue;
    auto const o = read_operation(*item);
    if (!o) return refuse(p, "an operation that is none");
    if (o->puts() && o->does != operation::what::claim) show_confirmed(p, m);
    if (!carry_out(p, *o, seq)) return;
    claims = claims || o->does == operation::what::claim;
  }
  bool const before = p.caught_up();
  p.seq = std::max(p.seq, seq);
  settle_theirs(p, m.settled);
  if (!before && p.caught_up()) judge_postponed();
  acknowledge(p, claims || !before);
}

// False: it was refused. Of a claim it is told when it was made; those in parts are known by then (0).
bool core::carry_out(peer& p, operation const& o, std::uint64_t seq) {
  if (o.key.bytes().size() > limits_.key_bytes_max || o.metadata_size() > limits_.metadata_bytes_max)
    return refuse(p, "an entry that is larger than may be"), false;
  if (!etf::is_normal(o.key)) return refuse(p, "a key that is not in normal form"), false;
  bool const native = o.who.node == p.node.text();
  if (o.does != operation::what::unname && !native && (o.who.node != p.vm.text() || p.vm.empty()))
    return refuse(p, "an entry for a process of another node"), false;
  process const who{.id = o.who.id, .serial = o.who.serial, .creation = o.who.creation, .native = native};
  if (!o.puts()) {
    auto const hash = table::hash_of(o.key);
    auto const at = o.kind() == kind::name ? of_owner(table_.first(kind::name, o.key, hash), p.id)
                                           : table_.member(o.key, hash, who, p.id);
    if (at != nowhere) remove(at, o.why);
    return true;
  }
  follow_clock(o.stamp);
  bool const claimed = o.does == operation::what::claim;
  auto const at = enter(p.id, {o.kind(), o.key, who, o.metadata, o.stamp, claimed});
  if (table_[at].claimed && seq > 0) p.claims.push_back({.at = at, .stamp = o.stamp, .seq = seq});
  // Once more than its owner may have: what it has dropped meanwhile goes when it has mentioned all that it has.
  if (p.entries.count > 2 * limits_.entries_max) return refuse(p, "more entries than entries_max"), false;
  if (p.entries.bytes > 2 * limits_.bytes_max) return refuse(p, "more bytes than bytes_max"), false;
  return true;
}

// What was confirmed before something else was put is seen before that. Claims that end in the same message
// may have ended without a yes.
void core::show_confirmed(peer& p, ops const& m) {
  auto const last = std::min(m.settled, m.first - 1);          // this message's own come with its end
  if (p.claims.empty() || p.claims.front().seq > last) return; // so it is read again once at most
  std::vector<place> ending;
  auto all = m.all;
  while (auto const item = all.next())
    if (auto const o = read_operation(*item); o && !o->puts() && o->kind() == kind::name)
      ending.push_back(of_owner(table_.first(kind::name, o->key, table::hash_of(o->key)), p.id));
  std::ranges::sort(ending);
  for (; !p.claims.empty() && p.claims.front().seq <= last; p.claims.pop_front()) {
    auto const& c = p.claims.front();
    if (still_waits(table_[c.at], p.id, c.stamp) && !std::ranges::binary_search(ending, c.at))
      make_visible(c.at);
  }
}

void core::settle_theirs(peer& p, std::uint64_t settled) {
  p.settled = std::max(p.settled, settled);
  for (; !p.claims.empty() && p.claims.front().seq <= p.settled; p.claims.pop_front()) {
    auto const& c = p.claims.front();
    if (still_waits(table_[c.at], p.id, c.stamp)) make_visible(c.at);
  }
  if (p.claims.size() > limits_.claims_max) refuse(p, "more claims than claims_max");
}

void core::judge_postponed() {
  touched_.insert(touched_.end(), postponed_.begin(), postponed_.end());
  postponed_.clear();
}

// Judged is what has been compared with all that we have: not before our own VM has told it.
void core::acknowledge(peer& p, bool at_once) {
  if (!p.open) return;
  if (!at_once && ++p.unacknowledged < ack_every) {
    if (!p.ack_at) p.ack_at = now_ + ack_pause;
    return;
  }
  judge(); // objections go before
  p.unacknowledged = 0;
  p.ack_at.reset();
  auto const judged = restored_ && p.caught_up() ? p.seq : 0;
  emit(send{p.node, write_(ack{.incarnation = p.incarnation, .seq = p.seq, .judged = judged})});
}

// ---- comparing buckets

void core::fetch(peer& p, bucket_sums const& theirs) {
  bucket_set differ;
  bucket_set there;
  for (std::size_t i = 0; i < buckets; ++i) {
    if (theirs.of[i] == p.entries.sums.of[i]) continue;
    differ.add(i);
    if (theirs.of[i] != 0) there.add(i); // a bucket without entries has 0
  }
  p.sweep.reset();    // what it had not reached differs still
  p.fetching.reset(); // a log that begins anew has forgotten what was wanted of it
  ++p.entries.mark;
  if (differ.empty()) return;
  if (there.empty()) return begin_sweep(p, differ, reason::dropped);
  p.fetching = differ;
  p.fetched = there;
  emit(
      send{p.node, write_(want{.incarnation = p.incarnation, .id = ++p.fetch, .from = 0, .buckets = there})});
}

void core::on(peer& p, part const& m) {
  if (!p.open || !p.fetching || m.id != p.fetch || m.incarnation != p.incarnation) return;
  auto all = m.entries;
  while (auto const item = all.next()) {
    auto const o = read_operation(*item);
    if (!o || !o->puts()) return refuse(p, "an entry that is none");
    if (!carry_out(p, *o, 0)) return;
  }
  if (m.next)
    return emit(send{
        p.node,
        write_(want{.incarnation = p.incarnation, .id = ++p.fetch, .from = *m.next, .buckets = p.fetched})});
  begin_sweep(p, *std::exchange(p.fetching, std::nullopt), reason::dropped);
}

void core::on(peer& p, check const& m) {
  bool const rests = p.caught_up() && !p.fetching && !p.sweep && p.claims.empty();
  if (!rests || m.incarnation != p.incarnation || m.seq != p.seq || m.sum == p.entries.sums.all()) return;
  ++figures_.diverged;
  p.incarnation = 0; // so that it sends the sums of all buckets
  ask(p);
}

// ---- what goes

void core::begin_sweep(peer& p, bucket_set const& of, reason why) {
  p.sweep = peer::sweeping{.from = 0, .of = of, .why = why};
}

// Entries of other buckets are marked as mentioned, so that all have one mark when it is through.
void core::sweep(peer& p) {
  auto& s = *p.sweep;
  auto const end = std::min<std::size_t>(table_.end(), s.from + limits_.sweep_places_max);
  for (; s.from < end; ++s.from) {
    auto& e = table_[s.from];
    if (!e.used() || e.owner != p.id || e.mark == p.entries.mark) continue;
    if (s.of.has(e.bucket) && !is_spared(e, s.stays))
      remove(s.from, s.why);
    else
      e.mark = p.entries.mark;
  }
  if (s.from < table_.end()) return;
  p.sweep.reset();
  if (p.entries.count == 0 && std::exchange(p.marked, false))
    emit(unreachable{.node = p.node, .vm = p.vm, .now = false});
  if (p.asks_again) ask(p);
}

void core::drop_all(peer& p, reason why) {
  p.until.reset();
  p.ask_vm_at.reset();
  p.fetching.reset();
  p.claims.clear();
  p.incarnation = p.seq = 0;
  if (p.entries.count == 0) return;
  ++p.entries.mark;
  begin_sweep(p, bucket_set::all(), why);
}

void core::absent(peer& p) {
  p.state = peer::link::absent;
  p.early.reset();
  p.wants.reset();
  stop_following(p);
  drop_all(p, reason::gone);
}
void core::on(peer& p, bye const& /*m*/) { absent(p); }

// A companion that was started again is connected before its VM tells it of its scopes.
void core::not_there_yet(peer& p) {
  p.state = peer::link::absent;
  p.early.reset();
  p.wants.reset();
  stop_following(p);
  if (p.entries.count > 0) keep_for_grace(p);
}
void core::on(peer& p, none const& /*m*/) { not_there_yet(p); }

// A companion that says what cannot be has a bug, or is another program. All of its entries go, because nobody knows which
// are right, and it is not heard until its next connection.
void core::refuse(peer& p, std::string why) {
  emit(refused{.node = p.node, .why = std::move(why)});
  absent(p);
  p.state = peer::link::refused;
}

} // namespace remora::scope
