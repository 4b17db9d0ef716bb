#include "sim/scopes.hpp"

#include "etf/builder.hpp"
#include "etf/print.hpp"
#include "sim/scopes_net.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <set>

namespace remora::sim {

using namespace std::chrono_literals;

namespace {

using index = scopes_net::index;
using scope::kind;

constexpr std::size_t keys = 8;
constexpr auto answered_within = 4s;
constexpr auto heals_within = 20s;
constexpr auto rests_for = 20s;
constexpr std::uint64_t rest_messages_max = 14; // each way between two, in that time

class scopes_run {
public:
  explicit scopes_run(settings const& s) : settings_(s), net_(s.seed) {}

  outcome run() {
    build();
    storm();
    heal();
    if (complaints_.empty()) at_rest();
    return {complaints_, trace_, net_.steps()};
  }

private:
  struct what { // an entry: whose, of what
    scope::kind kind;
    std::string key;
    std::string who; // of a name in a table of readers: ''
    friend auto operator<=>(what const&, what const&) = default;
  };
  struct value {
    etf::pid who{};
    std::string metadata{};
    std::uint64_t stamp = 0;
    friend bool operator==(value const&, value const&) = default;
  };
  struct given { // what a process was told that it has, by its VM's own tables
    scope::restore entry;
    bool arbitrated = false;
    base::time_point asked{};
    base::time_point since{};
  };
  struct request {
    scope::put asked;
    base::time_point since;
    base::time_point until;
  };
  struct vm {
    std::set<std::uint32_t> processes{};
    std::uint32_t last_process = 0;
    std::map<what, given> has{};
    std::map<what, value> table{}; // what its readers see
    std::map<std::uint64_t, request> requests{};
    std::map<std::uint64_t, what> drops{};
    std::map<index, base::time_point> connected{}; // since when, as its companion knows
    std::map<index, base::time_point> lost{};
    base::time_point ended{}; // it, or its companion in order
    base::time_point paused{};
    base::time_point hung{}; // until then
  };

  bool mutated(std::string_view name) const { return settings_.mutant == name; }
  void note(std::string const& line) {
    if (settings_.trace)
      trace_.push_back(fmt::format(
          "{:9.4f} {}", std::chrono::duration<double>(net_.now().time_since_epoch()).count(), line));
  }
  void complain(std::string_view checker, std::string const& words) {
    note(fmt::format("COMPLAINT {}: {}", checker, words));
    if (complaints_.size() < 10) complaints_.push_back(fmt::format("{}: {}", checker, words));
  }
  static std::string text(etf::view v) { return etf::print(v); }
  static std::string text(etf::pid const& p) {
    return fmt::format("{}.{}.{}", p.node.text(), p.id, p.creation);
  }
  static what of(scope::kind k, etf::view key, etf::pid const& who) {
    return {k, text(key), k == kind::member ? text(who) : ""};
  }
  etf::pid pid(index n, std::uint32_t process) {
    return {.node = net_.vm(n), .id = process, .serial = 0, .creation = net_.of(n).vm_life};
  }
  bool lives(etf::pid const& p) {
    auto const n = net_.find(p.node);
    return n && p.creation == net_.of(*n).vm_life && vms_[*n].processes.contains(p.id);
  }

  void build();
  void storm();
  void heal();
  void at_rest();
  void act(index n);
  void disturb();
  void disturbed(index a, index b) { disturbed_[std::minmax(a, b)] = net_.now(); }
  void start(index n, bool vm_lives);
  void end_process(index n);
  void ask(index n);
  void heard(index n, scope::effect const& e);
  void heard_answer(index n, scope::answer const& e);
  void heard_entered(index n, scope::entered const& e);
  void heard_left(index n, scope::left const& e);
  void heard_lost(index n, scope::lost const& e);
  void check_exclusive(index n, request const& r);
  void check_step(index n, scope::event const& e);
  void check_table(index n);
  std::size_t tamper(index from, index to, etf::term& m);

  settings settings_;
  scopes_net net_;
  base::duration grace_{};
  std::vector<vm> vms_;
  std::uint64_t last_id_ = 0;
  std::uint64_t last_token_ = 0;
  std::map<std::pair<index, index>, base::time_point> disturbed_; // the connection carried nothing one way
  std::map<std::tuple<std::uint64_t, std::uint64_t, std::uint64_t>, std::uint64_t> history_; // sums of logs
  std::vector<std::string> complaints_;
  test::lines trace_;
};

void scopes_run::build() {
  auto const count = settings_.nodes.value_or(2 + net_.below(5));
  scope::options o;
  grace_ = o.grace = net_.chance(70) ? 5s : 500ms;
  o.check_interval = 5s;
  if (net_.chance(30)) o.conflict = scope::policy::keep_last;
  if (mutated("impatient")) o.claim_wait = 0s;
  scope::limits l;
  if (net_.chance(40)) { // so that rings are left, windows are full, parts are several
    l.ring_operations_max = 4 + net_.below(20);
    l.message_bytes_full = 100;
    l.part_bytes_full = 100;
    l.unheard_max = 20;
    l.sweep_places_max = 3;
  }
  vms_.resize(count);
  for (index n = 0; n < count; ++n) net_.add(o, l);
  net_.on_effect = [this](index n, scope::effect const& e) { heard(n, e); };
  net_.after_event = [this](index n, scope::event const& e) { check_step(n, e); };
  net_.on_spin = [this](index n, std::string const& why) {
    complain("wakes", fmt::format("n{}: {}", n, why));
  };
  net_.tamper = [this](index from, index to, etf::term& m) { return tamper(from, to, m); };
  net_.swallows_ticks = mutated("lost_ticks");
  for (index n = 0; n < count; ++n) {
    start(n, false);
    vms_[n].ended = {};
  }
  for (index a = 0; a < count; ++a)
    for (index b = a + 1; b < count; ++b) {
      if (net_.chance(20)) net_.slow(a, b, std::chrono::milliseconds(net_.below(150)));
      if (net_.chance(80)) net_.connect(a, b);
    }
}

void scopes_run::start(index n, bool vm_lives) {
  auto& v = vms_[n];
  if (!vm_lives) {
    v = {};
    v.ended = net_.now();
  }
  v.table.clear();
  v.connected.clear(); // the companion before was
  v.requests.clear();
  v.drops.clear();
  net_.start(n, vm_lives);
  if (!vm_lives) return;
  auto const has = std::exchange(v.has, {});
  bool first = true;
  for (auto const& [id, g] : has) {
    v.has[id] = {.entry = g.entry};
    if (mutated("forgotten_entry") && std::exchange(first, false)) continue;
    net_.feed(n, g.entry);
  }
  if (net_.chance(50)) net_.pass(std::chrono::milliseconds(net_.below(300)));
  net_.feed(n, scope::restored{});
}

// ---- what happens

void scopes_run::storm() {
  auto const steps = 100 + net_.below(300);
  for (std::uint64_t i = 0; i < steps && complaints_.empty(); ++i) {
    net_.pass(std::chrono::microseconds(net_.below(net_.chance(50) ? 3'000 : 200'000)));
    if (net_.chance(15))
      disturb();
    else
      act(net_.below(vms_.size()));
  }
}

void scopes_run::act(index n) {
  auto& v = vms_[n];
  if (!net_.of(n).up()) return start(n, net_.chance(50) && v.last_process > 0 && v.ended != net_.now());
  if (v.processes.size() < 3 || net_.chance(20)) v.processes.insert(++v.last_process);
  auto const dice = net_.below(100);
  if (dice < 10) return end_process(n);
  if (dice < 25 && !v.has.empty()) {
    auto const it = std::next(v.has.begin(), static_cast<std::ptrdiff_t>(net_.below(v.has.size())));
    auto const e = it->second.entry;
    note(fmt::format("n{} drops {} of {}", n, text(e.key), text(e.who)));
    v.drops[last_id_ + 1] = it->first;
    return net_.feed(n, scope::drop{.id = ++last_id_, .kind = e.kind, .key = e.key, .who = e.who});
  }
  ask(n);
}

void scopes_run::ask(index n) {
  auto& v = vms_[n];
  auto const who =
      *std::next(v.processes.begin(), static_cast<std::ptrdiff_t>(net_.below(v.processes.size())));
  bool const is_name = net_.chance(75);
  scope::put p{.id = ++last_id_,
               .kind = is_name ? kind::name : kind::member,
               .key = etf::make(etf::tup(etf::am("k"), net_.below(keys))),
               .who = pid(n, who),
               .metadata = etf::make(etf::am(net_.chance(50) ? "blue" : "red")),
               .arbitrated = net_.chance(85)};
  auto const has = v.has.find(of(kind::name, p.key, p.who));
  if (is_name && net_.chance(10)) p.token = ++last_token_; // an election that it has won
  if (is_name && p.token == 0 && has != v.has.end() && net_.chance(50)) p.from = has->second.entry.who;
  if (p.token != 0 || !p.from.node.empty()) p.arbitrated = false;
  auto const* const how = p.token != 0           ? " with a token"
                          : !p.from.node.empty() ? " from another"
                          : p.arbitrated         ? ""
                                                 : " eventually";
  note(fmt::format("n{} asks {}: {} for {}{}", n, p.id, text(p.key), text(p.who), how));
  v.requests[p.id] = {.asked = p, .since = net_.now(), .until = net_.now() + answered_within};
  net_.feed(n, p);
}

void scopes_run::end_process(index n) {
  auto& v = vms_[n];
  if (v.processes.empty()) return;
  auto const who =
      *std::next(v.processes.begin(), static_cast<std::ptrdiff_t>(net_.below(v.processes.size())));
  v.processes.erase(who);
  note(fmt::format("n{}: process {} ends", n, who));
  std::erase_if(v.has, [&](auto const& h) { return h.second.entry.who == pid(n, who); });
  if (!mutated("deaf_to_ends")) net_.feed(n, scope::ended{pid(n, who)});
}

void scopes_run::disturb() {
  index const a = net_.below(vms_.size());
  index const b = net_.below(vms_.size());
  auto& v = vms_[a];
  switch (net_.below(8)) {
  case 0:
  case 1: note(fmt::format("n{} - n{}: cut", a, b)); return net_.cut(a, b);
  case 2:
  case 3:
    if (net_.is_deaf(a, b)) disturbed(a, b); // a new connection is not
    return net_.connect(a, b);
  case 4: {
    bool const deaf = net_.chance(50);
    if (a == b) return;
    note(fmt::format("n{} -> n{}: {}", a, b, deaf ? "nothing arrives" : "arrives again"));
    disturbed(a, b);
    return net_.deafen(a, b, deaf);
  }
  case 5:
    if (!net_.of(a).up()) return;
    if (net_.of(a).paused) {
      note(fmt::format("n{} goes on", a));
      for (auto& [id, r] : v.requests) r.until += net_.now() - v.paused;
      v.hung = net_.now();
      return net_.resume(a);
    }
    note(fmt::format("n{} hangs", a));
    v.paused = net_.now();
    return net_.pause(a);
  case 6: {
    if (!net_.of(a).up()) return;
    bool const vm_lives = net_.chance(50);
    note(fmt::format("n{} is killed{}", a, vm_lives ? "" : " with its VM"));
    if (!vm_lives) {
      v = {};
      v.ended = net_.now();
    }
    return net_.kill(a);
  }
  default:
    if (!net_.of(a).up() || net_.of(a).paused) return;
    note(fmt::format("n{} stops", a));
    net_.feed(a, scope::stop{});
    net_.of(a).stopped = true;
    v = {};
    v.ended = net_.now();
    net_.pass(3ms);
    return net_.kill(a);
  }
}

void scopes_run::heal() {
  note("all is well from now on");
  for (index a = 0; a < vms_.size(); ++a) {
    for (auto& [id, r] : vms_[a].requests) r.until = net_.now() + answered_within;
    if (net_.of(a).paused) vms_[a].hung = net_.now();
    net_.resume(a);
    if (!net_.of(a).up()) start(a, vms_[a].last_process > 0);
    for (index b = 0; b < vms_.size(); ++b) {
      if (net_.is_deaf(a, b)) disturbed(a, b);
      net_.deafen(a, b, false);
    }
  }
  for (index a = 0; a < vms_.size(); ++a)
    for (index b = a + 1; b < vms_.size(); ++b) net_.connect(a, b);
  net_.pass(heals_within);
}

// ---- what is heard

bool says(etf::view message, std::string_view tag) {
  auto const whole = message.tuple<3>();
  auto const first = whole ? (*whole)[2].element(0) : std::nullopt;
  return first && first->is_atom(tag);
}

void scopes_run::heard(index n, scope::effect const& e) {
  if (settings_.trace) {
    auto const* const s = std::get_if<scope::send>(&e);
    if (s == nullptr || !says(s->message, "check")) note(fmt::format("  n{}: {}", n, describe(e)));
  }
  if (auto const* const a = std::get_if<scope::answer>(&e)) heard_answer(n, *a);
  if (auto const* const i = std::get_if<scope::entered>(&e)) heard_entered(n, *i);
  if (auto const* const o = std::get_if<scope::left>(&e)) heard_left(n, *o);
  if (auto const* const l = std::get_if<scope::lost>(&e)) heard_lost(n, *l);
  if (auto const* const r = std::get_if<scope::refused>(&e))
    complain("refused", fmt::format("n{} refuses {}: {}", n, r->node.text(), r->why));
}

void scopes_run::heard_answer(index n, scope::answer const& e) {
  auto& v = vms_[n];
  if (auto const dropped = v.drops.find(e.id); dropped != v.drops.end()) v.has.erase(dropped->second);
  auto const found = v.requests.find(e.id);
  if (found == v.requests.end() || (mutated("lost_answer") && net_.chance(2))) return;
  auto const r = found->second;
  v.requests.erase(found);
  if (e.what != scope::outcome::ok) return;
  auto const id = of(r.asked.kind, r.asked.key, r.asked.who);
  if (!r.asked.from.node.empty()) v.has.erase(id); // also if it went to one that has ended
  if (!lives(r.asked.who)) return;
  auto const stamp = r.asked.token != 0     ? scope::fenced_stamp(r.asked.token)
                     : v.table.contains(id) ? v.table[id].stamp
                                            : 0;
  if (auto const had = v.has.find(id); had != v.has.end() && had->second.entry.who == r.asked.who) {
    had->second.entry.metadata = r.asked.metadata;
    if (r.asked.token != 0) had->second.entry.stamp = stamp;
    return;
  }
  if (r.asked.kind == kind::name && r.asked.arbitrated) check_exclusive(n, r);
  v.has[id] = {.entry = {.kind = r.asked.kind,
                         .key = r.asked.key,
                         .who = r.asked.who,
                         .metadata = r.asked.metadata,
                         .stamp = stamp},
               .arbitrated = r.asked.arbitrated,
               .asked = r.since,
               .since = net_.now()};
}

void scopes_run::heard_entered(index n, scope::entered const& e) {
  if (mutated("unseen_event") && net_.chance(5)) return;
  auto const id = of(e.kind, e.key, e.who);
  value const now{.who = e.who, .metadata = text(e.metadata), .stamp = e.stamp};
  auto& there = vms_[n].table[id];
  if (there == now) complain("events", fmt::format("n{} hears of {} again", n, describe(scope::effect(e))));
  there = now;
}

void scopes_run::heard_lost(index n, scope::lost const& e) {
  auto& v = vms_[n];
  auto const id = of(kind::name, e.key, e.who);
  auto const had = v.has.find(id);
  auto const there = v.table.find(id);
  if (had != v.has.end() && there != v.table.end()) {
    auto const mine = had->second.entry.stamp + (mutated("old_token") ? 1'000 : 0);
    if (scope::is_fenced(mine) && there->second.stamp <= mine)
      complain("tokens",
               fmt::format("n{}: {} has lost {} to a token that is not greater", n, text(e.who), id.key));
  }
  if (!mutated("unheard_loss")) v.has.erase(id);
}

void scopes_run::heard_left(index n, scope::left const& e) {
  auto& v = vms_[n];
  auto const found = v.table.find(of(e.kind, e.key, e.who));
  if (found == v.table.end() || found->second.who != e.who)
    return complain("events", fmt::format("n{}: {}, and it was not there", n, describe(scope::effect(e))));
  v.table.erase(found);
  auto const m = net_.find(e.who.node);
  if (m == n) v.has.erase(of(e.kind, e.key, e.who));
  if (e.why != scope::reason::gone || !m) return;
  bool const away = v.lost.contains(*m) && net_.now() - v.lost[*m] >= grace_;
  bool const ended =
      vms_[*m].ended + 10s > (v.hung == net_.now() ? v.paused : net_.now()); // it may hear of it late
  if (!away && !ended)
    complain("blip", fmt::format("n{}: {}, whose connection was lost {} ms ago", n,
                                 describe(scope::effect(e)), base::ms_of(net_.now() - v.lost[*m])));
}

// ---- what is checked

void scopes_run::check_exclusive(index n, request const& r) {
  auto const id = of(kind::name, r.asked.key, r.asked.who);
  for (index m = 0; m < vms_.size(); ++m) {
    auto const other = vms_[m].has.find(id);
    if (m == n || other == vms_[m].has.end() || !other->second.arbitrated || !net_.connected(n, m)) continue;
    // Who had it before it was asked for here must object, however new the connection is.
    auto const since = other->second.since < r.since ? r.since : std::min(r.since, other->second.asked);
    if (net_.is_deaf(n, m)) continue;
    auto const hung = [&](index i) { return net_.of(i).paused || vms_[i].hung + 10s >= since; };
    if (hung(m) && (hung(n) || since == r.since)) continue;
    auto& here = vms_[n].connected;
    auto& there = vms_[m].connected;
    if (!here.contains(m) || !there.contains(n) || std::max(here[m], there[n]) >= since) continue;
    if (auto const d = disturbed_.find(std::minmax(n, m)); d != disturbed_.end() && d->second + 10s >= since)
      continue;
    complain("exclusive", fmt::format("{} is {}'s by n{}, and {}'s by n{}", text(r.asked.key),
                                      text(r.asked.who), n, text(other->second.entry.who), m));
  }
}

void scopes_run::check_step(index n, scope::event const& e) {
  auto& v = vms_[n];
  if (auto const* const up = std::get_if<scope::peer_up>(&e)) v.connected[*net_.find(up->node)] = net_.now();
  if (auto const* const down = std::get_if<scope::peer_down>(&e)) {
    auto const m = *net_.find(down->node);
    v.connected.erase(m);
    v.lost[m] = net_.now();
    if (mutated("hasty_verdict")) net_.feed(n, scope::peer_dead{down->node});
  }
  auto const& core = *net_.of(n).core;
  auto const here = core.log_here();
  history_[{here.incarnation, here.seq, here.settled}] = here.sum;
  for (index m = 0; m < vms_.size(); ++m) {
    auto const p = m != n ? core.follows(net_.node(m)) : std::nullopt;
    if (!p) continue;
    auto const then = history_.find({p->incarnation, p->seq, p->settled});
    if (then != history_.end() && then->second != p->sum)
      complain("prefix", fmt::format("n{} has other entries of n{} than it had at {}", n, m, p->seq));
  }
  for (auto const& [id, r] : v.requests)
    if (r.until < net_.now() && !net_.of(n).paused) {
      complain("answered",
               fmt::format("n{}: {} was asked {} ms ago", n, id, base::ms_of(net_.now() - r.since)));
      break;
    }
  for (auto const& [id, g] : v.has)
    if (id.kind == kind::name && !core.find(g.entry.key))
      complain("holder",
               fmt::format("n{}: {} has {}, and nobody is found there", n, text(g.entry.who), id.key));
  if (net_.chance(5)) check_table(n);
}

void scopes_run::check_table(index n) {
  std::map<what, value> now;
  net_.of(n).core->each([&](scope::core::found const& f) {
    now[of(f.kind, f.key, f.who)] = {.who = f.who, .metadata = text(f.metadata), .stamp = f.stamp};
  });
  if (now != vms_[n].table)
    complain("events", fmt::format("n{}: {} entries by its events, {} in its table, or others", n,
                                   vms_[n].table.size(), now.size()));
}

void scopes_run::at_rest() {
  auto const before = net_.messages();
  net_.pass(rests_for);
  auto const ways = vms_.size() * (vms_.size() - 1);
  if (net_.messages() - before > rest_messages_max * ways)
    complain("quiet", fmt::format("{} messages at rest", net_.messages() - before));
  for (index n = 0; n < vms_.size(); ++n) {
    auto const& core = *net_.of(n).core;
    check_table(n);
    if (core.figures().diverged > 0) complain("rest", fmt::format("n{}: comparisons have failed", n));
    for (index m = 0; m < vms_.size(); ++m)
      if (m != n && core.follows(net_.node(m)) != net_.of(m).core->log_here())
        complain("rest", fmt::format("n{} is not where the log of n{} is", n, m));
    if (vms_[n].table != vms_[0].table) complain("rest", fmt::format("n{} and n0 have different tables", n));
    for (auto const& [id, there] : vms_[n].table)
      if (!lives(there.who))
        complain("ghosts", fmt::format("n{}: {} has {} and is dead", n, text(there.who), id.key));
    for (auto const& [id, g] : vms_[n].has)
      for (auto const& other : vms_)
        if (auto const there = other.table.find(id);
            there == other.table.end() || there->second.who != g.entry.who)
          complain("kept", fmt::format("{} was given {} and has it no more", text(g.entry.who), id.key));
  }
}

// ---- faults of our own making

std::size_t scopes_run::tamper(index, index, etf::term& m) {
  if (mutated("lost_objection") && says(m, "held")) return 0;
  if (mutated("lost_operations") && says(m, "ops") && net_.chance(2)) return 0;
  if (mutated("lost_part") && says(m, "part")) return 0;
  if (mutated("chatter") && says(m, "check")) return 20;
  if (mutated("changed_operation") && says(m, "ops")) {
    std::string bytes(base::as_text(m->bytes()));
    if (auto const at = bytes.find("blue"); at != std::string::npos) {
      bytes.replace(at, 4, "blub");
      base::buffer b;
      b.append(bytes);
      m = etf::term(std::move(b));
    }
  }
  return 1;
}

} // namespace

outcome run_scopes(settings const& s) { return scopes_run(s).run(); }

std::vector<core_mutant> const& scopes_mutants() {
  static std::vector<core_mutant> const all = {
      {"lost_objection", "exclusive"}, {"impatient", "exclusive"}, {"lost_operations", "refused"},
      {"changed_operation", "prefix"}, {"old_token", "tokens"},    {"unseen_event", "events"},
      {"forgotten_entry", "holder"},   {"hasty_verdict", "blip"},  {"lost_answer", "answered"},
      {"lost_ticks", "wakes"},         {"lost_part", "rest"},      {"deaf_to_ends", "ghosts"},
      {"unheard_loss", "kept"},        {"chatter", "quiet"},
  };
  return all;
}

} // namespace remora::sim
