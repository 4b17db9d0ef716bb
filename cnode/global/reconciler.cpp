#include "global/reconciler.hpp"

#include "etf/print.hpp"

#include <fmt/format.h>

#include <algorithm>

namespace remora::global {

using etf::am;
using etf::make;
using etf::tup;

namespace {

using namespace std::chrono_literals;

constexpr auto first_pause = 100ms;  // It doubles with each try, and is up to twice as long by chance.
constexpr unsigned tries_max = 10;   // They span more than net_ticktime.
constexpr auto answer_time = 1500ms; // The VM waits a second for the holders.
constexpr auto turn_pause = 5s;      // The joins of one change are over by then, and share a turn.
constexpr auto recheck_pause = 50ms;
constexpr auto deferral_max = 15s; // A join that is stuck must not stop the repairs.
constexpr auto loss_memory = 60s;
constexpr std::size_t holders_per_turn = 2;
constexpr std::size_t holders_per_round_max = 32;
constexpr std::size_t suspects_per_round_max = 4096;

std::string shown(etf::view term) { return etf::print(term, {.depth = 10, .bytes_max = 200}); }

bool has_all(names_table const& table, listing const& listed) {
  return listed.claims && std::ranges::all_of(*listed.claims, [&](claim const& c) {
           auto const* const row = table.find(*c.row.name);
           return row != nullptr && row->pid == c.row.pid;
         });
}

} // namespace

void reconciler::compare_with(etf::atom const& holder) {
  if (!looks_.contains(holder) && looks_.size() >= s_.opts.limit.nodes_max) return;
  auto const due = s_.now() + first_pause + std::chrono::milliseconds(s_.random.below(first_pause.count()));
  auto& planned = looks_.try_emplace(holder, look{due}).first->second;
  planned = {std::min(planned.due, due)};
}

void reconciler::unsettled() {
  if (!vm_ && !turn_at_) turn_at_ = s_.now() + turn_pause;
}

void reconciler::take_turn() {
  turn_at_.reset();
  auto const& known = s_.nodes.known();
  for (std::size_t i = 0; i < std::min(holders_per_turn, known.size()); ++i) {
    auto const next = known.upper_bound(last_turn_);
    last_turn_ = (next != known.end() ? next : known.begin())->first;
    compare_with(last_turn_);
  }
}

void reconciler::on(claims_check const& e) {
  if (vm_ != e.vm) {
    if (phase_ != phase::idle) end();
    agreed_.clear();
    vm_ = e.vm;
  }
  for (auto const& holder : e.holders) compare_with(holder);
}

void reconciler::lost(etf::atom const& node) {
  if (node == vm_) on({});
  agreed_.erase(node);
  natives_.erase(node);
  mute_.erase(node);
  round_.listings.erase(node);
  lost_at_ = s_.now();
}

void reconciler::follow_joins() {
  bool const has_lost =
      (lost_at_ && s_.now() < *lost_at_ + loss_memory) || s_.missing_rows.are_expected(s_.now());
  auto const links = s_.nodes.up().size();
  bool const is_forming =
      !s_.nodes.pending().empty() || s_.nodes.known().size() > links || (links > 0 && s_.discovery.is_behind);
  if (has_lost || !is_forming)
    deferred_until_.reset();
  else if (!deferred_until_)
    deferred_until_ = s_.now() + deferral_max;
}

std::optional<base::time_point> reconciler::next_deadline() const {
  if (phase_ != phase::idle) return deadline_;
  if (deferred_until_ > s_.now()) return deferred_until_;
  auto next = turn_at_;
  for (auto const& [holder, planned] : looks_) next = base::earliest(next, planned.due);
  return next;
}

void reconciler::wake() {
  auto const due = next_deadline();
  if (!due || *due > s_.now()) return;
  if (phase_ == phase::idle) return begin();
  if (phase_ == phase::pausing) return recheck();
  if (phase_ == phase::locking) return end();
  go_on();
}

void reconciler::begin() {
  if (turn_at_ && *turn_at_ <= s_.now()) take_turn();
  std::set<etf::atom> holders;
  // Those that are due soon share the round, because each round reads the whole tables.
  std::erase_if(looks_, [&](auto const& planned) {
    auto const& [holder, when] = planned;
    if (when.due > s_.now() + first_pause || holders.size() >= holders_per_round_max) return false;
    if (vm_ || holder == s_.us || s_.nodes.is_up(holder)) {
      holders.insert(holder);
      round_.holders.emplace(holder, when.tries);
    }
    return true;
  });
  if (holders.empty()) return;
  phase_ = phase::surveying;
  ask(holders, *make(am("all")), true);
}

void reconciler::ask(std::set<etf::atom> const& holders, etf::view which, bool with_digests) {
  std::vector<std::pair<etf::atom, std::uint64_t>> current;
  for (auto const& holder : holders)
    if (auto const found = agreed_.find(holder);
        with_digests && found != agreed_.end() && found->second.of_table == s_.names().digest())
      current.emplace_back(holder, found->second.of_claims);
  etf::builder b;
  b.map(current.size());
  for (auto const& [holder, digest] : current) b.atom(holder).unsigned_integer(digest);
  auto const digests = b.take();

  asked_.abandon();
  round_.listings.clear();
  round_.vm_rows = {};
  round_.awaited = 0;
  deadline_ = s_.now() + answer_time;
  if (vm_) {
    std::vector const list(holders.begin(), holders.end());
    asked_.ask(*vm_, *rpc_request(claims_module, "survey", list, which, digests, tables()));
    round_.awaited = 1;
    return;
  }
  for (auto const& holder : holders) {
    if (holder == s_.us) {
      if (auto const own = list_claims(s_, *make(etf::lst(holder, which, digests, tables()))))
        take_listing(holder, **own);
    } else if (s_.nodes.is_up(holder)) {
      asked_.ask(holder, *rpc_request(claims_module, "list", holder, which, digests, tables()));
      ++round_.awaited;
    }
  }
  if (round_.awaited == 0) go_on();
}

bool reconciler::heard(etf::view message) {
  if (auto const pair = message.tuple<2>(); pair && (*pair)[0].is_atom("compare_with")) {
    if (auto const holder = (*pair)[1].atom_text()) compare_with(etf::atom(*holder));
    return true;
  }
  if (auto const lock = locked_.take_answer(message)) {
    lock->reply.is_atom("true") ? confirm() : end();
    return true;
  }
  auto const answer = asked_.take_answer(message);
  if (!answer) return false;
  if (vm_)
    take_survey(answer->reply);
  else
    take_listing(answer->subject, answer->reply);
  if (--round_.awaited == 0) go_on();
  return true;
}

void reconciler::take_survey(etf::view reply) {
  auto const pair = reply.tuple<2>();
  auto listings = pair ? (*pair)[0].list() : std::nullopt;
  auto rows = pair ? (*pair)[1].list() : std::nullopt;
  if (!listings || !rows) return;
  while (auto const item = listings->next())
    if (auto const one = item->tuple<2>(); one && (*one)[0].is_atom())
      take_listing(etf::atom((*one)[0].atom_text().value_or("")), (*one)[1]);
  auto const no_method = make(am("none"));
  while (auto const item = rows->next())
    if (auto const row = item->tuple<2>())
      if (auto const pid = (*row)[1].as_pid())
        round_.vm_rows.put({.name = etf::term((*row)[0]), .pid = *pid, .method = no_method});
}

void reconciler::take_listing(etf::atom const& holder, etf::view reply) {
  auto found = read_listing(reply, holder);
  if (!found) {
    round_.settled.insert(holder); // It has no claims to give, so asking again would not help.
    return;
  }
  if (found->kind == holder_kind::native && s_.nodes.is_up(holder)) natives_.insert(holder);
  round_.listings.insert_or_assign(holder, std::move(*found));
}

void reconciler::go_on() {
  asked_.abandon();
  if (phase_ == phase::confirming) {
    repair();
    return end();
  }
  if (phase_ == phase::rechecking) {
    keep_lasting_suspects();
    return round_.suspects.empty() ? end() : lock();
  }
  find_suspects();
  round_.suspects.empty() ? end() : pause();
}

void reconciler::find_suspects() {
  for (auto const& [holder, tries] : round_.holders) {
    auto const found = round_.listings.find(holder);
    if (found == round_.listings.end()) {
      if (s_.nodes.is_up(holder)) mute_.insert(holder);
      continue;
    }
    mute_.erase(holder);
    auto const& listed = found->second;
    if (s_.nodes.is_known(holder) && !vouches(holder, s_.us)) on_half_joined(holder);
    // A write checks only this node's table, so it need not wait for that of the VM.
    if (vouches(holder, s_.us) && has_all(s_.names(), listed)) s_.missing_rows.end_wait(holder);
    agreed_.erase(holder);
    if (!compare(holder, listed)) continue;
    round_.settled.insert(holder);
    if (agreed_.size() >= s_.opts.limit.nodes_max) agreed_.clear();
    agreed_.emplace(holder, agreement{listed.digest, s_.names().digest()});
  }
}

// Returns whether both tables are known to agree with the holder.
bool reconciler::compare(etf::atom const& holder, listing const& listed) {
  bool is_settled = true;
  for (auto const& node : tables()) {
    // A hidden companion has no table of its own, and is no member.
    if (!vouches(holder, node))
      is_settled = is_settled && node == s_.us && !s_.nodes.is_up(holder);
    else if (listed.claims && !agrees(holder, *listed.claims, node))
      is_settled = false;
  }
  return is_settled;
}

bool reconciler::agrees(etf::atom const& holder, std::vector<claim> const& claims, etf::atom const& node) {
  auto const& table = table_of(node);
  std::uint64_t const weight = node == s_.us ? 1 : 4;
  bool is_alike = true;
  name_set confirmed;
  for (auto const& c : claims) {
    auto const* const row = table.find(*c.row.name);
    if (row != nullptr && row->pid == c.row.pid) {
      confirmed.insert(c.row.name);
    } else {
      suspect(c.row, weight);
      is_alike = false;
    }
  }
  for (auto const& row : table)
    if (row.pid.node == holder && !confirmed.contains(row.name) &&
        (phase_ == phase::surveying || round_.rechecked.contains(row.name))) {
      suspect(row, 2 * weight);
      is_alike = false;
    }
  return is_alike;
}

// The weight tells the two tables apart, and a missing row from a surplus one.
void reconciler::suspect(entry const& row, std::uint64_t weight) {
  if (round_.suspects.size() >= suspects_per_round_max && !round_.suspects.contains(row.name))
    return compare_with(row.pid.node);
  round_.suspects[row.name] += weight * digest_of(*row.name, row.pid);
  round_.differing.insert(row.pid.node);
}

void reconciler::pause() {
  phase_ = phase::pausing;
  deadline_ = s_.now() + recheck_pause;
  round_.rechecked = round_.suspects;
}

void reconciler::recheck() {
  phase_ = phase::rechecking;
  ask(std::set(round_.differing), *suspect_names(), false);
}

void reconciler::keep_lasting_suspects() {
  round_.suspects.clear();
  for (auto const& holder : std::exchange(round_.differing, {}))
    if (auto const found = round_.listings.find(holder);
        found != round_.listings.end() && compare(holder, found->second))
      round_.settled.insert(holder);
  erase_if(round_.suspects, [&](auto const& now) {
    auto const before = round_.rechecked.find(now.first);
    return before == round_.rechecked.end() || before->second != now.second;
  });
}

void reconciler::changed(etf::view name) {
  if (auto const found = round_.rechecked.find(name); found != round_.rechecked.end()) found->second = 0;
}

etf::term reconciler::suspect_names() const {
  std::vector<etf::term> names;
  names.reserve(round_.suspects.size());
  for (auto const& [name, digest] : round_.suspects) names.push_back(name);
  std::ranges::sort(names, {}, [](auto const& name) { return base::as_text(name->bytes()); });
  return make(names);
}

void reconciler::lock() {
  phase_ = phase::locking;
  deadline_ = s_.now() + answer_time;
  if (!s_.set_lock(*make(am("global")), *requester(), s_.pid(role::registrar))) return end();
  if (!vm_) return confirm();
  locked_.ask(*vm_, *make(tup(am("set_lock"), tup(am("global"), requester()))));
}

void reconciler::confirm() {
  phase_ = phase::confirming;
  auto involved = round_.differing;
  for (auto const& node : tables()) {
    involved.insert(node);
    for (auto const& [name, digest] : round_.suspects)
      if (auto const* const row = table_of(node).find(*name);
          row != nullptr && !mute_.contains(row->pid.node))
        involved.insert(row->pid.node);
  }
  ask(involved, *suspect_names(), false);
}

void reconciler::repair() {
  std::map<std::string_view, std::pair<etf::term, std::vector<witnessed>>> by_name;
  for (auto const& [name, digest] : round_.suspects) by_name[base::as_text(name->bytes())].first = name;
  for (auto const& [holder, listed] : round_.listings)
    for (auto const& c : listed.claims.value_or(std::vector<claim>()))
      if (auto const found = by_name.find(base::as_text(c.row.name->bytes())); found != by_name.end())
        found->second.second.push_back({c, listed.kind});
  for (auto const& [bytes, evidence] : by_name) repair(evidence.first, evidence.second);
}

void reconciler::repair(etf::term const& name, std::vector<witnessed> const& claims) {
  // A node that has not answered may have a claim too.
  for (auto const& node : tables()) {
    auto const* const row = table_of(node).find(*name);
    if (row != nullptr && !round_.listings.contains(row->pid.node)) return;
  }
  if (vm_ && !round_.listings.contains(*vm_)) return;
  auto const v = judge(claims, [this](etf::atom const& node) { return is_local(node); });
  if (v.ours != nullptr) return resolve(*v.ours, *v.theirs);
  for (auto const* const loser : v.losers) {
    if (!vouches(v.winner->row.pid.node, loser->row.pid.node)) return;
    auto const owed = penalty(*loser, *v.winner);
    s_.log(notice::level::warning,
           fmt::format("global: {} has lost the name {} to {}{}", shown(*make(loser->row.pid)), shown(*name),
                       shown(*make(v.winner->row.pid)), owed.killed.empty() ? "" : ", and is killed"));
    for (auto const& pid : owed.killed) s_.emit(kill{pid});
    for (auto const& told : owed.told) s_.emit(send{role::name_server, told.whom, told.what, false});
  }
  for (auto const& node : tables()) repair_row(node, name, claims, v);
}

void reconciler::repair_row(etf::atom const& node, etf::term const& name,
                            std::vector<witnessed> const& claims, name_verdict const& v) {
  using row = name_verdict::row;
  auto const* const current = table_of(node).find(*name);
  if (v.change == row::set && vouches(v.winner->row.pid.node, node)) {
    auto const& wanted = v.winner->row;
    bool const is_right = current != nullptr && current->pid == wanted.pid;
    // The write also ends the claim of a loser.
    if (is_right && std::ranges::none_of(v.losers, [&](auto const* c) { return c->row.pid.node == node; }))
      return;
    if (!is_right)
      s_.log(notice::level::info, fmt::format("global: {} lacked the name {} of {}, and has it again",
                                              node.text(), shown(*name), shown(*make(wanted.pid))));
    // Other nodes may have missed the same write, and those without a VM make no regular comparisons.
    if (node == wanted.pid.node || (!vm_ && !is_right)) s_.announce_claims_of(wanted.pid.node);
    if (node != s_.us) return tell_vm(*make(tup(am("register"), name, wanted.pid, wanted.method)));
    return s_.insert(wanted, {.caller = &s_.pid(role::registrar)});
  }
  if (v.change != row::remove_unless_claimed || current == nullptr || !vouches(current->pid.node, node) ||
      std::ranges::any_of(claims, [&](auto const& c) { return c.row.pid == current->pid; }))
    return;
  s_.log(notice::level::info, fmt::format("global: {} had kept the name {}, which {} no longer has",
                                          node.text(), shown(*name), shown(*make(current->pid))));
  node == s_.us ? s_.erase(*name) : tell_vm(*make(tup(am("unregister"), name)));
}

void reconciler::resolve(witnessed const& ours, witnessed const& theirs) {
  if (ours.kind == holder_kind::native) return rejoin(theirs.row.pid.node);
  auto const call =
      rpc_request(claims_module, "resolve", ours.row.name, ours.row.pid, theirs.row.pid, theirs.row.method);
  s_.emit(send{role::registrar, etf::destination(rpc_server, ours.row.pid.node.text()),
               gen_call(s_.pid(role::registrar), s_.next_id(), *call), false});
}

// What has been repaired is looked at again too, because a write that does not know this node may have crossed the repair.
void reconciler::end() {
  if (phase_ == phase::locking || phase_ == phase::confirming) {
    auto const lock = make(tup(am("global"), requester()));
    if (vm_) tell_vm(*make(tup(am("del_lock"), lock)));
    s_.del_lock(*make(am("global")), *requester(), s_.pid(role::registrar));
  }
  for (auto const& holder : round_.settled) s_.missing_rows.end_wait(holder);
  for (auto const& [holder, tries] : round_.holders) {
    if (round_.settled.contains(holder) || tries + 1 >= tries_max) continue;
    auto const pause = first_pause * (2U << tries);
    looks_.try_emplace(holder, look{s_.now() + pause, tries + 1});
  }
  asked_.abandon();
  locked_.abandon();
  round_ = {};
  phase_ = phase::idle;
}

std::vector<etf::atom> reconciler::tables() const {
  return vm_ ? std::vector{s_.us, *vm_} : std::vector{s_.us};
}

names_table const& reconciler::table_of(etf::atom const& node) const {
  return node == s_.us ? s_.names() : round_.vm_rows;
}

// A row for a node that is not connected would dial it.
bool reconciler::vouches(etf::atom const& holder, etf::atom const& node) const {
  auto const found = round_.listings.find(holder);
  if (found == round_.listings.end() || (node == s_.us && holder != s_.us && !s_.nodes.is_up(holder)))
    return false;
  return std::ranges::find(found->second.knows, node) != found->second.knows.end();
}

// It differs from that of the registrar's rounds, which the lock has to keep out too.
etf::term reconciler::requester() const { return make(tup(am(claims_module), s_.pid(role::registrar))); }

void reconciler::tell_vm(etf::view request) {
  s_.emit(send{role::registrar, etf::destination(server_name, vm_.value_or(s_.us).text()),
               gen_call(s_.pid(role::registrar), s_.next_id(), request), false});
}

} // namespace remora::global
