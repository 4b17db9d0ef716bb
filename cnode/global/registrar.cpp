#include "global/registrar.hpp"

#include "etf/print.hpp"

#include <fmt/format.h>

#include <algorithm>

namespace remora::global {

using etf::am;
using etf::make;
using etf::tup;

namespace {

// A report of a loss waits 100 ms here, and as long on a native receiver (partitions.cpp).
constexpr auto loss_spreads_within = std::chrono::milliseconds(300);
constexpr auto check_pause = std::chrono::milliseconds(50);

etf::term register_call(entry const& e) {
  if (e.registrar_node.empty()) return make(tup(am("register"), e.name, e.pid, e.method));
  return make(tup(am("register_ext"), e.name, e.pid, e.method, e.registrar_node));
}
etf::term unregister_call(etf::view name) { return make(tup(am("unregister"), name)); }

// What undoes it.
etf::term undo_call(etf::view name, std::optional<entry> const& before) {
  return before ? register_call(*before) : unregister_call(name);
}

} // namespace

base::duration back_off(int attempt, base::random& random) {
  auto const most = attempt > 1 ? 500U : 125U << static_cast<unsigned>(attempt);
  return std::chrono::milliseconds(1 + random.below(most));
}

registrar::registrar(state& s)
    : s_(s), calls_(s, role::registrar), locking_(s, calls_, role::registrar),
      coverage_(s), id_{make(am("global")), make(s.pid(role::registrar))} {}

void registrar::submit(request r) {
  if (queue_.size() >= s_.opts.limit.requests_max) return s_.emit(answer{r.id, {outcome::what::busy, {}}});
  queue_.push_back({std::move(r), stamp_});
  by_pid_.emplace(queue_.back().pid, &queue_.back());
  if (phase_ == phase::idle) next();
}

void registrar::withdraw(withdrawal const& w) {
  for (auto [at, end] = by_pid_.equal_range(w.pid); at != end; ++at)
    if (*at->second->name == *w.name) at->second->is_withdrawn = true;
}

void registrar::withdraw_all_of(etf::atom const& vm) {
  for (auto& r : queue_) r.is_withdrawn = r.is_withdrawn || r.pid.node == vm;
}

void registrar::dequeue() {
  if (!queue_.front().is_repeat) by_pid_.erase(by_pid_.lower_bound(queue_.front().pid));
  queue_.pop_front();
}

void registrar::next() {
  calls_.end();
  phase_ = phase::idle;
  deadline_.reset();
  uncovered_since_.reset();
  if (queue_.empty()) return;
  attempt_ = 0;
  attempt();
}

void registrar::attempt() {
  if (!uncovered_since_) joined_ = queue_.size();
  gone_.clear();
  members_.clear();
  auto const vm = coverage_.in_doubt();
  if (!vm) return lock_boss();
  phase_ = phase::check;
  wait_for_answers();
  calls_.ask(*vm, *make(am("get_known")));
}

void registrar::on_check() {
  if (calls_.waiting()) return;
  auto const replies = calls_.take_replies();
  if (replies.empty()) return refused();
  auto const awaited = coverage_.awaited(replies.front().first, *replies.front().second);
  if (!awaited) return lock_boss();
  if (s_.now() - uncovered_since_.value_or(s_.now()) < s_.opts.call_timeout) {
    uncovered_since_ = uncovered_since_.value_or(s_.now());
    on_awaiting_join(*awaited);
    return pause(check_pause);
  }
  s_.log(notice::level::warning, fmt::format("global: {} has not joined this node in time; {} requests fail",
                                             awaited->text(), joined_));
  answer_all(outcome::what::timeout, *awaited);
  next();
}

void registrar::lock_boss() {
  uncovered_since_.reset();
  auto const needs_rows = [](queued const& r) {
    return !r.is_repeat && r.wanted != request::what::re_register_name;
  };
  if (s_.missing_rows.are_expected(s_.now()) && std::ranges::any_of(queue_, needs_rows))
    return pause(check_pause);
  gone_.clear();
  for (auto const& [node, version] : s_.nodes.known()) members_.push_back(node);
  boss_ = s_.boss();
  phase_ = phase::boss;
  wait_for_answers();
  on_boss(locking_.begin(id_, {boss_}));
}

void registrar::on_boss(locking::result r) {
  if (r == locking::result::waiting) return;
  if (r == locking::result::refused) return refused();
  auto all = members_;
  all.push_back(s_.us);
  phase_ = phase::all;
  wait_for_answers();
  on_all(locking_.begin(id_, all));
}

void registrar::on_all(locking::result r) {
  if (r == locking::result::waiting) return;
  if (r == locking::result::refused) {
    locking_.release(id_, {boss_});
    return refused();
  }
  // As long as we asked, others may have joined: they would miss the names. global.erl sleeps before it tries
  // again; the locks are free for whoever joins them meanwhile.
  bool const grown = std::any_of(s_.nodes.known().begin(), s_.nodes.known().end(), [&](auto const& k) {
    return !std::binary_search(members_.begin(), members_.end(), k.first);
  });
  if (grown) {
    free_locks();
    return refused();
  }
  look_up();
}

void registrar::look_up() {
  due_ = std::min({queue_.size(), round_size_, s_.opts.limit.round_requests_max});
  lookup_.begin(members_, doubted_names());
  if (!lookup_.waiting()) return commit();
  phase_ = phase::lookup;
  deadline_ = s_.now() + holder_lookup::answer_time;
}

std::vector<etf::term> registrar::doubted_names() const {
  std::vector<etf::term> names;
  bool const has_had_loss = s_.nodes.app() && s_.missing_rows.are_possible(s_.now());
  if (!(has_had_loss || s_.opts.only_dials) || !gone_.empty()) return names;
  for (std::size_t i = 0; i < due_; ++i) {
    auto const& r = queue_[i];
    if (r.wanted == request::what::register_name && (r.is_repeat || s_.names().find(*r.name) == nullptr))
      names.push_back(r.name);
  }
  return names;
}

std::optional<etf::pid> registrar::rival_of(queued const& r) const {
  auto holder = r.wanted == request::what::register_name ? lookup_.holder_of(*r.name) : std::nullopt;
  return holder != r.pid ? holder : std::nullopt;
}

void registrar::refused() { pause(back_off(attempt_++, s_.random)); }

void registrar::pause(base::duration time) {
  calls_.end();
  phase_ = phase::back_off;
  deadline_ = s_.now() + time;
}

bool registrar::queued::may_change(entry const& current) const {
  if (wanted == what::register_name) return false;
  return !holders || (current.stamp <= stamp && std::ranges::find(*holders, current.pid) != holders->end());
}

registrar::done registrar::apply(queued const& r, std::vector<etf::term>& out) {
  if (r.is_withdrawn) return {r.id, {outcome::what::busy, {}}, {}, {}};
  done d{r.id, {}, {}, {}};
  if (auto const rival = rival_of(r)) {
    s_.doubt_rows_of(rival->node);
    // A repeat has been granted already, so the comparison finds a conflict, and the policy decides.
    if (r.is_repeat) return d;
    d.result.said = outcome::what::no;
    d.result.holder = rival;
    return d;
  }
  if (r.is_repeat) return repeat(r, out);
  auto const* const old = s_.names().find(*r.name);
  bool const is_external = !r.external_method.empty();
  bool const is_second_name =
      r.wanted == request::what::register_name && !is_external && s_.names().has_any(r.pid);
  if (is_second_name || (old != nullptr && !r.may_change(*old))) {
    d.result.said = outcome::what::no;
    if (old != nullptr) d.result.holder = old->pid;
    return d;
  }
  if (r.wanted == request::what::unregister_name && old == nullptr) {
    // A node that ended in the middle of its round may have reached only some members, and this node may
    // still lack the rows of a member that has returned.
    return !r.holders || r.holders->empty() ? repeat(r, out) : d;
  }
  d.name = r.name;
  if (old != nullptr) d.before = *old;
  if (r.wanted == request::what::unregister_name) {
    s_.erase(*r.name);
    out.push_back(unregister_call(*r.name));
    return d;
  }
  d.after = r.pid;
  entry e{.name = r.name, .pid = r.pid, .method = method_of(r.method.how), .is_written_here = true};
  if (r.method.how == policy::kind::node_priority || r.method.how == policy::kind::callback)
    e.own = std::make_shared<policy const>(r.method);
  if (is_external) {
    e.method = r.external_method;
    e.registrar_node = s_.us;
  }
  out.push_back(register_call(e));
  s_.insert(std::move(e), {.caller = &s_.pid(role::registrar)});
  return d;
}

// It sends nothing if the name has changed again.
registrar::done registrar::repeat(queued const& r, std::vector<etf::term>& out) const {
  done d{.id = r.id, .result = {}, .name = {}, .before = {}, .is_repeat = true};
  auto const* const now = s_.names().find(*r.name);
  if (r.wanted != request::what::unregister_name) d.after = r.pid;
  if (d.after != (now != nullptr ? std::optional(now->pid) : std::nullopt)) return d;
  d.name = r.name;
  out.push_back(now != nullptr ? register_call(*now) : unregister_call(*r.name));
  return d;
}

void registrar::commit() {
  // This node has dropped the names of a lost member. Until the others have too, `register` would replace a holder there.
  bool const has_members = std::ranges::any_of(members_, [&](auto const& node) { return is_member(node); });
  if ((!gone_.empty() && has_members) || coverage_.in_doubt()) {
    free_locks();
    return pause(loss_spreads_within);
  }
  phase_ = phase::commit;
  wait_for_answers();
  commit_began_ = s_.now();
  joined_ = queue_.size() - due_;
  std::vector<etf::term> out;
  batch_.reserve(due_);
  for (std::size_t i = 0; i < due_; ++i) {
    auto& d = batch_.emplace_back(apply(queue_.front(), out));
    d.wanted = queue_.front().wanted;
    if (!d.name.empty()) lookup_.forget(*d.name);
    dequeue();
  }
  if (out.empty() || members_.empty()) return finish();
  // A member answers in order: its answer to the last call says that it has done them all.
  for (auto const& node : members_) {
    // A node that left meanwhile is not asked: that would dial it, and it would hear this when it is long not true.
    if (!is_member(node)) continue;
    for (std::size_t sent = 1; auto const& request : out) {
      bool const is_answered = sent == out.size() || sent % calls_per_answer == 0;
      is_answered ? calls_.ask(node, *request) : calls_.tell(node, *request);
      ++sent;
    }
  }
  on_commit();
}

void registrar::on_commit() {
  if (calls_.waiting()) return;
  calls_.take_replies();
  size_next_round();
  if (coverage_.in_doubt()) queue_repeats();
  finish();
}

void registrar::size_next_round() {
  auto const changes = std::ranges::count_if(batch_, [](done const& d) { return !d.name.empty(); });
  auto const took = std::max<base::duration>(s_.now() - commit_began_, std::chrono::microseconds(1));
  round_size_ = std::max(calls_per_answer, static_cast<std::size_t>(changes * round_time / took));
}

// A member was lost during the commit, and the VM may still have it. The callers wait until it has the changes too.
void registrar::queue_repeats() {
  for (auto d = batch_.rbegin(); d != batch_.rend(); ++d) {
    if (d->name.empty()) continue;
    queue_.push_front({{d->id, d->wanted, d->name, d->after.value_or(etf::pid())}, stamp_});
    queue_.front().is_repeat = true;
  }
  std::erase_if(batch_, [](done const& d) { return !d.name.empty(); });
}

// Every member has the names: the callers need not wait for the locks to be freed.
void registrar::finish() {
  for (auto const& d : batch_) s_.emit(answer{d.id, d.result});
  batch_.clear();
  phase_ = phase::release;
  wait_for_answers();
  free_locks();
  // The next round waits for the boss, as on OTP: whoever else wants the lock has a chance in between.
  if (queue_.empty() || boss_ == s_.us) return next();
  if (!calls_.waiting()) return next();
}

// The boss last: it is what others ask first.
void registrar::free_locks() {
  auto nodes = members_;
  std::erase(nodes, boss_);
  if (boss_ != s_.us) nodes.push_back(s_.us);
  locking_.release(id_, nodes);
  if (phase_ == phase::release && boss_ != s_.us && !queue_.empty() && s_.nodes.is_known(boss_))
    calls_.ask(boss_, *make(tup(am("del_lock"), id_.whole())));
  else
    locking_.release(id_, {boss_});
}

void registrar::heard(etf::view message) {
  if (lookup_.heard(message) && phase_ == phase::lookup) return go_on();
  if (!calls_.heard(message)) return; // Nobody waits for that call.
  if (phase_ == phase::commit) wait_for_answers();
  go_on();
}

void registrar::go_on() {
  switch (phase_) {
  case phase::check: return on_check();
  case phase::boss: return on_boss(locking_.look());
  case phase::all: return on_all(locking_.look());
  case phase::lookup:
    if (!lookup_.waiting()) commit();
    return;
  case phase::commit: return on_commit();
  case phase::release:
    if (!calls_.waiting()) next();
    return;
  case phase::idle:
  case phase::back_off: return;
  }
}

// Its locks on us and ours on it are lost with the connection. To ask it again would dial a node that the
// cluster has just dropped (global.erl does), and put names into a partition that is not ours.
void registrar::forget(etf::atom const& node) {
  // When the connection stays, because that node does not know us, so would our lock.
  if (std::erase(members_, node) > 0 && asks()) calls_.tell(node, *make(tup(am("del_lock"), id_.whole())));
  gone(node, false);
}

void registrar::gone(etf::atom const& node, bool watch_fired) {
  coverage_.member_lost();
  s_.missing_rows.note_loss(s_.now());
  if (asks()) gone_.insert(node); // known may still have it: the name server's word comes later
  if (watch_fired) calls_.forget(node);
  lookup_.gone(node);
  if (calls_.gone(node) || phase_ == phase::lookup) go_on();
}

std::optional<base::time_point> registrar::next_deadline() const { return deadline_; }

void registrar::wake() {
  if (!deadline_ || *deadline_ > s_.now()) return;
  deadline_.reset();
  if (phase_ == phase::back_off) return attempt();
  if (phase_ == phase::lookup) return commit(); // A silent member does not stop the round.
  if (phase_ == phase::release) return next();  // the calls that follow will tell
  if (phase_ != phase::idle) timed_out();
}

void registrar::timed_out() {
  auto const silent = calls_.silent();
  auto const culprit = silent.empty() ? boss_ : silent.front();
  bool const committed = phase_ == phase::commit;
  if (committed) {
    calls_.abandon();
    roll_back();
  } else if (phase_ != phase::check) {
    locking_.give_up();
    if (phase_ == phase::all) locking_.release(id_, {boss_});
  }
  std::string names;
  for (auto const& node : silent) names += fmt::format("{}{}", names.empty() ? "" : ", ", node.text());
  s_.log(notice::level::warning,
         fmt::format("global: {} did not answer within {} ms; {} requests are rolled back", names,
                     std::chrono::duration_cast<std::chrono::milliseconds>(s_.opts.call_timeout).count(),
                     batch_.size() + joined_));
  answer_all(outcome::what::timeout, culprit);
  if (s_.opts.drop_frozen)
    for (auto const& node : silent) s_.emit(disconnect{node});
  next();
}

void registrar::roll_back() {
  s_.unsettle(); // a member that wakes up later may have done the one and not the other
  std::vector<etf::term> out;
  for (auto d = batch_.rbegin(); d != batch_.rend(); ++d) {
    if (d->name.empty() || d->is_repeat) continue;
    out.push_back(undo_call(*d->name, d->before));
    if (d->before)
      s_.insert(*d->before, {.caller = &s_.pid(role::registrar)});
    else
      s_.erase(*d->name);
  }
  for (auto const& node : members_)
    for (auto const& request : out) calls_.tell(node, *request);
  free_locks();
}

void registrar::answer_all(outcome::what said, etf::atom const& node) {
  for (auto const& d : batch_) // what was refused stays refused
    s_.emit(answer{d.id, d.result.said == outcome::what::no ? d.result : outcome{said, node}});
  for (std::size_t i = 0; i < joined_ && !queue_.empty(); ++i) {
    s_.emit(answer{queue_.front().id, {said, node}});
    dequeue();
  }
  batch_.clear();
  joined_ = 0;
}

} // namespace remora::global
