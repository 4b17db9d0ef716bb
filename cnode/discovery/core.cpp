// The rounds, and what ties sources, nodes and links together.
//
// A round asks all sources at once; what one of them lists is dialled as soon as it has answered. When all
// have, it waits for the attempts that are under way, not longer than one may take, and says what came of it.
// Links that are lost, files that change and members of a group that are new do not wait for rounds.
#include "discovery/core.hpp"

#include "base/check.hpp"
#include "base/overload.hpp"
#include "base/random.hpp"
#include "discovery/asking.hpp"
#include "discovery/dialler.hpp"
#include "discovery/lookup.hpp"
#include "discovery/node_name.hpp"
#include "discovery/nodes.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <utility>
#include <vector>

namespace remora::discovery {

namespace {
using namespace std::chrono_literals;
constexpr base::duration complaint_pause = 60s; // between two that one group's packets are refused
constexpr base::duration standing_pause = 5s;   // until a lost group is joined again, or a watch begun
} // namespace

class core::machine {
public:
  machine(identity self, options o, signer crypto, std::uint64_t seed)
      : self_(std::move(self)), o_(std::move(o)), crypto_(std::move(crypto)), random_(seed),
        dialler_(nodes_, self_.node, random_.next()) {
    base::check(!find_wrong(o_), "discovery: options are looked at before they are used");
    dialler_.use(o_);
    for (auto const& s : o_.sources) add_source(s);
  }

  void handle(event const& e, base::time_point now, effects& out) {
    now_ = now;
    out_ = &out;
    std::visit([&](auto const& what) { on(what); }, e);
    go_on();
    for (auto const& name : std::exchange(perhaps_idle_, {}))
      if (auto* const n = nodes_.find(name)) nodes_.drop_if_idle(*n, now_);
    out_ = nullptr;
  }

  std::optional<base::time_point> next_deadline() const {
    auto out = dialler_.next_deadline();
    if (state_ == state::idle || state_ == state::stopped) return serves_mesh_ ? out : std::nullopt;
    if (state_ == state::running) out = base::earliest(out, next_stand_);
    for (auto const& s : sources_) out = base::earliest(out, s->next_deadline());
    if (round_.at == stage::dialling) out = base::earliest(out, round_.until);
    if (state_ == state::running && round_.at == stage::none) out = base::earliest(out, next_poll_);
    return out;
  }

  discovery::status status() const;
  discovery::roster roster() const;
  std::vector<awaited_answer> awaited() const;
  bool running() const { return state_ == state::running; }
  bool is_behind() const { return dialler_.is_behind(); }
  std::size_t known_count() const { return nodes_.all().size(); }

private:
  using state = discovery::status::state;
  enum class stage : std::uint8_t { none, asking, dialling };
  struct round {
    stage at = stage::none;
    std::vector<request_id> requests{};
    base::time_point until{};
  };

  void on(start const& e);
  void on(tick const& e);
  void on(configure const& e);
  void on(refresh const& e);
  void on(pause const& e);
  void on(resume const& e);
  void on(shutdown const& e);
  void on(answered const& e);
  void on(changed const& e);
  void on(packet const& e);
  void on(link_up const& e);
  void on(link_down const& e);
  void on(link_failed const& e);
  void on(node_left const& e) { dialler_.rest(node_of(e.node), now_); }
  void on(node_back const& e) { dialler_.wake(node_of(e.node)); }
  void on(app_here const& e);
  void on(app_gone const& e);
  void on(disconnected const& e);
  void on(mesh_needs const& e);
  void on(probe_report const& e) { dialler_.hear_prober(node_of(e.node), e.is_found, now_); }

  void begin_round(bool hurried);
  void go_on(); // as far as the round can
  void begin_dialling();
  void end_round();
  void abandon_round(result::what why);
  result round_result();
  base::duration interval();
  void plan_poll();

  void add_source(source const& s);
  void remove_source(asking& s);
  void begin_asking(asking& s); // and what stands
  void stand(asking& s);
  void ask_source(asking& s);
  void ask_between_polls(asking& s);
  void take_listing(asking& s);
  void follow_events(asking& s);
  std::optional<failed> list(asking& s, std::span<std::string const> nodes);
  bool allowed(std::string const& name) const;
  void unlisted(known_node& n);
  void set_trouble(asking& s, std::optional<failed> const& trouble);
  void set_warning(asking& s, std::optional<failed> const& warning);
  void standing_failed(asking& s, answer const& said);
  void announce(asking& s);
  void expire(asking& s);
  void complain(asking& s, std::string const& from, cause kind, std::string const& why);
  asking* find_source(question_id id, bool standing);
  known_node& node_of(std::string const& name);

  void set_wall(wall_clock const& w) { wall_offset_ms_ = w.unix_ms - now_.time_since_epoch() / 1ms; }
  void say(news n) { out_->emplace_back(tell{std::move(n)}); }
  void reply_to(request_id request, result r) { out_->emplace_back(reply{request, std::move(r)}); }
  std::int64_t unix_ms() const { return wall_offset_ms_ + now_.time_since_epoch() / 1ms; }

  identity self_;
  options o_;
  signer crypto_;
  base::random random_;
  known_nodes nodes_;
  dialler dialler_;
  std::vector<std::unique_ptr<asking>> sources_;

  state state_ = state::idle;
  round round_;
  bool first_round_over_ = false;
  bool serves_mesh_ = false;        // Then the dialler runs in every state.
  std::vector<request_id> waiting_; // for the next round
  bool next_round_ = false;         // as soon as this one has ended
  std::optional<base::time_point> next_poll_;
  std::optional<base::time_point> next_stand_; // of what was lost
  question_id last_id_ = 0;
  std::int64_t wall_offset_ms_ = 0;
  std::optional<base::time_point> complained_;
  std::uint64_t refused_ = 0;             // packets, since then
  std::vector<std::string> perhaps_idle_; // looked at when the event is handled

  base::time_point now_{};
  effects* out_ = nullptr; // during handle
};

// ---- what is asked of discovery

void core::machine::on(start const& e) {
  set_wall(e.wall);
  if (state_ != state::idle && state_ != state::stopped) return;
  state_ = state::running;
  dialler_.allow(true);
  begin_round(true);
}

void core::machine::on(configure const& e) {
  base::check(!find_wrong(e.what), "discovery: options are looked at before they are used");
  bool const groups_change = o_.announce_interval != e.what.announce_interval || o_.limit != e.what.limit;
  o_ = e.what;
  auto const stays = [&](asking const& s) {
    return !(groups_change && std::holds_alternative<multicast>(s.what())) &&
           std::find(o_.sources.begin(), o_.sources.end(), s.what()) != o_.sources.end();
  };
  // First what is new, then without what goes: a node that both list is never unlisted in between.
  auto const before = sources_.size();
  for (auto const& wanted : o_.sources)
    if (std::none_of(sources_.begin(), sources_.end(),
                     [&](auto const& s) { return s->what() == wanted && stays(*s); }))
      add_source(wanted);
  auto const begin = [&](bool groups) {
    for (auto i = before; i < sources_.size() && state_ == state::running; ++i)
      if (std::holds_alternative<multicast>(sources_[i]->what()) == groups) begin_asking(*sources_[i]);
  };
  begin(false);
  for (std::size_t i = 0; i < before; ++i)
    if (!stays(*sources_[i])) remove_source(*std::exchange(sources_[i], nullptr));
  begin(true); // a group is joined anew when it has been left
  std::erase(sources_, nullptr);
  dialler_.reconsider_all(now_);
  if (state_ != state::running) return;
  if (round_.at == stage::none) return begin_round(true);
  if (round_.at == stage::dialling) next_round_ = true;
  if (round_.at == stage::asking) plan_poll(); // it takes what is new into itself
}

void core::machine::on(refresh const& e) {
  if (state_ == state::stopped) return reply_to(e.request, {result::what::shut_down});
  if (state_ == state::paused) return reply_to(e.request, {result::what::paused});
  if (round_.requests.size() + waiting_.size() >= o_.limit.requests_max)
    return reply_to(e.request, {result::what::busy});
  if (round_.at == stage::asking) { // what it is told is as new as it would be in a round of its own
    round_.requests.push_back(e.request);
    return dialler_.hurry(now_);
  }
  waiting_.push_back(e.request);
  if (state_ == state::idle) return;
  if (round_.at == stage::none)
    begin_round(true);
  else
    next_round_ = true;
}

void core::machine::on(pause const& e) {
  if (state_ == state::stopped) return reply_to(e.request, {result::what::shut_down});
  if (state_ != state::paused) {
    abandon_round(result::what::paused);
    state_ = state::paused;
    dialler_.allow(false);
    say(paused{});
  }
  reply_to(e.request, {});
}

void core::machine::on(resume const& e) {
  if (state_ == state::stopped) return reply_to(e.request, {result::what::shut_down});
  reply_to(e.request, {});
  if (state_ != state::paused) return;
  state_ = state::running;
  dialler_.allow(true);
  say(resumed{});
  begin_round(true);
}

void core::machine::on(shutdown const& e) {
  if (state_ == state::stopped) return reply_to(e.request, {result::what::shut_down});
  abandon_round(result::what::shut_down);
  for (auto const& s : sources_) s->close(*out_);
  state_ = state::stopped;
  dialler_.allow(false);
  reply_to(e.request, {});
  say(stopped{});
}

// ---- rounds

base::duration core::machine::interval() {
  auto const span = static_cast<double>(o_.poll_interval.count()) * o_.poll_jitter;
  auto const spread = static_cast<std::uint64_t>(2 * span);
  return o_.poll_interval - base::duration(static_cast<std::int64_t>(span)) +
         base::duration(static_cast<std::int64_t>(random_.below(spread + 1)));
}

void core::machine::plan_poll() {
  next_poll_.reset();
  if (o_.poll_interval > 0ns) next_poll_ = now_ + interval();
}

void core::machine::begin_round(bool hurried) {
  round_ = {.at = stage::asking, .requests = std::exchange(waiting_, {})};
  next_round_ = false;
  plan_poll();
  if (hurried) dialler_.hurry(now_);
  for (auto const& s : sources_) begin_asking(*s);
}

void core::machine::begin_asking(asking& s) {
  stand(s);
  if (!s.open()) ask_source(s);
}

void core::machine::stand(asking& s) {
  if (s.may_stand(now_)) s.stand(last_id_, *out_);
  if (s.group() != nullptr) announce(s);
}

void core::machine::go_on() {
  while (true) {
    if (round_.at == stage::asking &&
        std::none_of(sources_.begin(), sources_.end(), [](auto const& s) { return s->open(); }))
      begin_dialling();
    if (round_.at == stage::dialling && (dialler_.awaited() == 0 || now_ >= round_.until)) end_round();
    if (round_.at != stage::none || !next_round_ || state_ != state::running) break;
    begin_round(true);
  }
  dialler_.fill(now_, *out_);
}

void core::machine::begin_dialling() {
  for (auto& [name, n] : nodes_.all()) {
    if (n.listed()) continue;
    dialler_.drop_if_missing(n, now_, *out_); // what failed or was too new is tried again
    perhaps_idle_.push_back(name);
  }
  dialler_.begin_waiting();
  round_.at = stage::dialling;
  round_.until = now_ + o_.dial_timeout + dialler::outcome_slack;
}

void core::machine::end_round() {
  dialler_.end_waiting();
  first_round_over_ = true;
  auto const r = round_result();
  for (auto const request : std::exchange(round_, {}).requests) reply_to(request, r);
  say(refreshed{r});
}

void core::machine::abandon_round(result::what why) {
  for (auto const& s : sources_) s->forget_questions(*out_);
  dialler_.end_waiting();
  auto requests = std::exchange(round_, {}).requests;
  requests.insert(requests.end(), waiting_.begin(), waiting_.end());
  waiting_.clear();
  next_round_ = false;
  for (auto const request : requests) reply_to(request, {why});
}

result core::machine::round_result() {
  result r;
  for (auto const& s : sources_)
    if (s->trouble) r.sources.push_back(*s->trouble);
  for (auto const& [name, n] : nodes_.all()) {
    bool wanted = false;
    bool connected = true;
    for (auto const s : each_side) {
      if (!dialler_.wanted(n, s)) continue;
      auto const& l = n.of(s);
      wanted = true;
      if (l.at == phase::up) continue;
      connected = false;
      r.links.push_back({s, name,
                         !l.reason.empty() ? l.reason
                         : l.at == phase::dialling
                             ? "the connection attempt is still pending"
                             : "not dialled yet, because the limit of concurrent attempts is reached"});
    }
    if (wanted && connected && name != dialler_.app()) r.nodes.push_back(name);
  }
  auto drops = dialler_.take_drop_failures();
  r.was = !r.sources.empty() ? result::what::discovery_failed
          : !r.links.empty() ? result::what::connect_failed
          : !drops.empty()   ? result::what::disconnect_failed
                             : result::what::ok;
  r.links.insert(r.links.end(), drops.begin(), drops.end());
  return r;
}

// ---- sources

void core::machine::add_source(source const& s) {
  std::size_t slot = 0;
  while (std::any_of(sources_.begin(), sources_.end(), [&](auto const& o) { return o->slot() == slot; }))
    ++slot;
  asking::context about{
      .own_node = self_.node, .boot_id = self_.boot_id, .crypto = crypto_, .seed = random_.next()};
  sources_.push_back(std::make_unique<asking>(s, slot, std::move(about), o_));
}

// It says nothing any more, which is no word against the nodes that it listed: their links stay.
void core::machine::remove_source(asking& s) {
  s.close(*out_);
  for (auto& [name, n] : nodes_.all()) {
    if (!nodes_.withdraw(s.slot(), n)) continue;
    n.gone = false;
    unlisted(n);
  }
}

void core::machine::ask_source(asking& s) {
  if (std::holds_alternative<multicast>(s.what())) { // what it lists comes by itself
    s.has_answered = s.has_finished = true;
    return set_trouble(s, s.standing_trouble());
  }
  if (s.is_held()) return;
  s.begin(last_id_, now_, o_, *out_);
  if (!s.open()) take_listing(s);
}

// Only an answer that is complete and lists somebody says anything about missing nodes.
void core::machine::take_listing(asking& s) {
  auto l = s.take();
  ++s.answers;
  s.has_finished = true;
  auto too_many = list(s, l.nodes);
  for (auto const& name : l.kept) nodes_.keep(s.slot(), name, s.answers);
  if (l.keeps_connected) nodes_.keep_connected(s.slot(), s.answers);
  auto in_any_state = l.nodes;
  in_any_state.insert(in_any_state.end(), l.kept.begin(), l.kept.end());
  s.evidence.record(s.what(), std::move(in_any_state), !l.trouble, o_.limit.nodes_max, now_);
  if (!l.trouble) l.trouble = std::move(too_many);
  // One bad line in a file must not keep a node from becoming ready.
  if (l.trouble && l.trouble->why == cause::bad_file && !l.nodes.empty()) s.has_answered = true;
  if (!l.trouble) {
    s.has_answered = true;
    if (!l.nodes.empty() || !l.kept.empty())
      for (auto* const n : nodes_.miss(s.slot(), s.answers, s.asked_at(), o_.grace)) unlisted(*n);
  }
  // Some name servers fail for one family only. As for glibc, the addresses of the other are an answer.
  if (!l.nodes.empty() && asks_for_both_families(s.what(), self_.node)) s.has_answered = true;
  set_trouble(s, l.trouble);
  set_warning(s, l.warning);
  if (s.close_outdated_watch(*out_)) stand(s);
  if (s.wants_again()) ask_source(s);
}

// Events wait for a list that is in flight, because it may be older than they are.
void core::machine::follow_events(asking& s) {
  if (state_ != state::running || s.open() || !s.has_events()) return;
  if (s.apply_events(now_, o_.limit))
    take_listing(s);
  else
    ask_between_polls(s);
}

std::optional<failed> core::machine::list(asking& s, std::span<std::string const> nodes) {
  std::optional<failed> trouble;
  std::vector<known_node*> added;
  for (auto const& name : nodes) {
    if (!allowed(name)) continue;
    auto const [n, fresh] = nodes_.mention_by(s.slot(), name, s.answers, o_.limit.nodes_max);
    if (n == nullptr)
      trouble = failed{cause::too_large, fmt::format("more than {} nodes are listed", o_.limit.nodes_max)};
    else if (fresh)
      added.push_back(n);
  }
  for (auto* const n : added) n->is_newcomer = first_round_over_ && s.has_answered;
  // Who dials first depends on whether this node is in the list too.
  for (auto* const n : added) dialler_.reconsider(*n, now_);
  return trouble;
}

bool core::machine::allowed(std::string const& name) const { return is_allowed(o_.allow, name); }

void core::machine::unlisted(known_node& n) {
  dialler_.reconsider(n, now_);
  dialler_.drop_if_missing(n, now_, *out_);
  perhaps_idle_.push_back(n.name);
}

// Told when it begins or changes; each round says it again in its result.
void core::machine::set_trouble(asking& s, std::optional<failed> const& trouble) {
  std::optional<failure> fresh;
  if (trouble) fresh = failure{s.label(), trouble->why, trouble->text};
  if (fresh == s.trouble) return;
  s.trouble = std::move(fresh);
  if (s.trouble) say(source_failed{*s.trouble});
}

void core::machine::set_warning(asking& s, std::optional<failed> const& warning) {
  std::optional<failure> fresh;
  if (warning) fresh = failure{s.label(), warning->why, warning->text};
  if (std::exchange(s.warning, fresh) != fresh && fresh) say(source_failed{*fresh, true});
}

void core::machine::on(answered const& e) {
  if (auto* const s = find_source(e.id, false)) {
    auto const earlier = s->nodes_so_far().size();
    if (s->answered(e.id, e.what, last_id_, now_, o_, *out_))
      take_listing(*s);
    else if (std::holds_alternative<names>(e.what))
      (void)list(*s, s->nodes_so_far().subspan(earlier)); // The whole listing reports any trouble.
    if (std::holds_alternative<names>(e.what)) s->has_answered = true;
    follow_events(*s);
  } else if (auto* const standing = find_source(e.id, true)) {
    standing_failed(*standing, e.what);
  }
}

// Without a group there are no members to hear of; without a watch a file is still read at each round.
void core::machine::standing_failed(asking& s, answer const& said) {
  auto const* const f = std::get_if<failed>(&said);
  s.standing_failed(f != nullptr ? *f : failed{cause::bad_answer, "it has ended"});
  if (s.standing_trouble() && std::holds_alternative<multicast>(s.what()))
    set_trouble(s, s.standing_trouble());
  if (f != nullptr && f->retry_after) s.hold_standing(*f->retry_after, now_);
  next_stand_ = now_ + standing_pause;
}

void core::machine::on(changed const& e) {
  auto* const s = find_source(e.watch, true);
  if (s != nullptr) ask_between_polls(*s);
}

void core::machine::ask_between_polls(asking& s) {
  if (state_ != state::running || s.is_held()) return;
  if (s.open()) return s.begin_again_after(); // it may have been read before it changed
  if (round_.at == stage::none) return begin_round(false);
  ask_source(s);
  if (round_.at == stage::dialling) next_round_ = true; // which says what came of it
}

asking* core::machine::find_source(question_id id, bool standing) {
  for (auto const& s : sources_)
    if (standing ? s->stands(id) : s->asks(id)) return s.get();
  return nullptr;
}

// ---- groups

void core::machine::announce(asking& s) {
  auto bytes = s.group()->tick(now_, unix_ms());
  if (!bytes) return;
  out_->emplace_back(send_packet{s.standing(), std::move(*bytes)});
}

void core::machine::expire(asking& s) {
  for (auto const& name : s.group()->expired(now_))
    if (auto* const n = nodes_.find(name); n != nullptr && nodes_.withdraw(s.slot(), *n)) unlisted(*n);
}

void core::machine::on(packet const& e) {
  set_wall(e.wall);
  auto* const s = find_source(e.group, true);
  if (s == nullptr) return;
  if (s->group() == nullptr) {
    s->receive_events(e.bytes);
    return follow_events(*s);
  }
  auto const heard = s->group()->receive(e.bytes, now_, e.wall.unix_ms);
  switch (heard.what) {
  case gossip::outcome::joined:
    if (auto const trouble = list(*s, {&heard.node, 1})) complain(*s, e.from, trouble->why, trouble->text);
    return announce(*s);
  case gossip::outcome::known:
  case gossip::outcome::own:
  case gossip::outcome::repeated: return; // networks copy datagrams
  case gossip::outcome::unproven: return complain(*s, e.from, cause::unauthorized, heard.why);
  case gossip::outcome::full: return complain(*s, e.from, cause::too_large, heard.why);
  case gossip::outcome::malformed:
  case gossip::outcome::clock: return complain(*s, e.from, cause::bad_answer, heard.why);
  }
}

// Anybody can send anything: that is news from time to time, and never the failure of a round.
void core::machine::complain(asking& s, std::string const& from, cause kind, std::string const& why) {
  ++refused_;
  if (complained_ && now_ - *complained_ < complaint_pause) return;
  complained_ = now_;
  auto text = fmt::format("a packet from {}: {}", from, why);
  if (auto const before = std::exchange(refused_, 0) - 1; before > 0)
    text += fmt::format(" ({} more before)", before);
  say(source_failed{{s.label(), kind, std::move(text)}});
}

// ---- time and links

void core::machine::on(tick const& e) {
  set_wall(e.wall);
  bool const is_off = state_ == state::idle || state_ == state::stopped;
  if (!is_off || serves_mesh_) dialler_.tick(now_, *out_);
  if (is_off) return;
  for (auto const& s : sources_) {
    if (s->tick(last_id_, now_, o_, *out_)) take_listing(*s);
    if (s->release_if_due(now_)) ask_between_polls(*s);
    if (s->group() == nullptr) continue;
    if (state_ == state::running && s->group()->is_deaf(now_)) { // its interface is another one now
      s->close(*out_);
      stand(*s);
    }
    expire(*s);
    announce(*s);
  }
  if (state_ == state::running && round_.at == stage::none && next_poll_ && now_ >= *next_poll_)
    begin_round(false);
  if (state_ == state::running && next_stand_ && now_ >= *next_stand_) {
    next_stand_.reset();
    for (auto const& s : sources_) {
      if (s->standing() == 0) stand(*s);
      if (!s->may_stand(now_)) next_stand_ = now_ + standing_pause;
    }
  }
}

known_node& core::machine::node_of(std::string const& name) {
  perhaps_idle_.push_back(name);
  return nodes_.find_or_add(name);
}

void core::machine::on(link_up const& e) {
  base::check(e.where != side::both, "discovery: a link has one side");
  if (e.where == side::app && !dialler_.app()) return; // a word that comes after its VM has gone
  dialler_.up(node_of(e.node), e.where, e.dialled_here, now_, *out_);
}

void core::machine::on(link_down const& e) {
  base::check(e.where != side::both, "discovery: a link has one side");
  dialler_.down(node_of(e.node), e.where, e.reason, now_, *out_);
}

void core::machine::on(link_failed const& e) {
  base::check(e.where != side::both, "discovery: a link has one side");
  dialler_.failed(node_of(e.node), e, now_, *out_);
}

void core::machine::on(disconnected const& e) {
  base::check(e.where != side::both, "discovery: a link has one side");
  if (e.is_spared) return dialler_.spare(node_of(e.node), e.where);
  dialler_.dropped(node_of(e.node), e.where, e.failure, now_, *out_);
}

void core::machine::on(mesh_needs const& e) {
  base::check(e.where != side::both, "discovery: a link has one side");
  serves_mesh_ = true;
  dialler_.set_need(node_of(e.node), e, now_);
}

void core::machine::on(app_here const& e) {
  on(app_gone{});
  dialler_.app_here(e.node, now_);
}

void core::machine::on(app_gone const&) {
  dialler_.app_gone();
  for (auto const& [name, n] : nodes_.all())
    if (!n.listed()) perhaps_idle_.push_back(name);
}

// ---- status

discovery::status core::machine::status() const {
  discovery::status out{.now = state_, .first_round_over = first_round_over_};
  if (state_ == state::running) out.next_round = next_poll_;
  for (auto const& s : sources_)
    out.sources.push_back({.source = s->label(),
                           .nodes = nodes_.count_of(s->slot()),
                           .answered = s->has_answered,
                           .trouble = s->trouble ? s->trouble : s->warning,
                           .lists_all_nodes = lists_all_nodes(s->what())});
  for (auto const& [name, n] : nodes_.all()) {
    if (!n.listed()) continue;
    node_status one{.node = name};
    for (auto const s : each_side) {
      if (!dialler_.wanted(n, s)) continue;
      auto const& l = n.of(s);
      link_status told{.up = l.at == phase::up || l.at == phase::dropping,
                       .ours = l.ours,
                       .dialling = l.at == phase::dialling,
                       .failures = l.failures,
                       .reason = l.reason,
                       .was_up = l.up_since != base::time_point()};
      if (l.at == phase::waiting) told.next = l.timer;
      (s == side::companion ? one.companion : one.app) = std::move(told);
    }
    one.is_newcomer = n.is_newcomer;
    one.is_only_in_epmd = std::ranges::all_of(
        sources_, [&n = n](auto const& s) { return asks_epmd(s->what()) || !n.is_listed_by(s->slot()); });
    out.nodes.push_back(std::move(one));
  }
  return out;
}

discovery::roster core::machine::roster() const {
  if (state_ == state::stopped) return {};
  discovery::roster out{
      .has_sources = !sources_.empty(), .is_paused = state_ == state::paused, .allow = o_.allow};
  for (auto const& s : sources_) {
    if (s->omits_running_nodes()) out.partial_sources.push_back(s->label());
    if (out.gap.empty() && s->trouble)
      out.gap = fmt::format("the discovery source `{}` has failed ({})", s->label(), s->trouble->text);
    if (out.gap.empty() && !s->has_finished)
      out.gap = fmt::format("the discovery source `{}` has not answered yet", s->label());
    s->evidence.add_to(out, s->label());
    if (s->group() == nullptr) continue;
    for (auto const& [name, n] : nodes_.all())
      if (n.is_listed_by(s->slot())) out.nodes.push_back(name);
  }
  std::erase_if(out.nodes, [&](auto const& name) { return !allowed(name); });
  return out;
}

std::vector<awaited_answer> core::machine::awaited() const {
  std::vector<awaited_answer> out;
  if (round_.at == stage::none) return out;
  for (auto const& s : sources_) s->list_awaited(out);
  dialler_.list_awaited(out);
  return out;
}

core::core(identity self, options o, signer crypto, std::uint64_t seed)
    : machine_(std::make_unique<machine>(std::move(self), std::move(o), std::move(crypto), seed)) {}

core::~core() = default;

void core::handle(event const& e, base::time_point now, effects& out) { machine_->handle(e, now, out); }

std::optional<base::time_point> core::next_deadline() const { return machine_->next_deadline(); }

discovery::status core::status() const { return machine_->status(); }

discovery::roster core::roster() const { return machine_->roster(); }

std::vector<awaited_answer> core::awaited() const { return machine_->awaited(); }

bool core::running() const { return machine_->running(); }

bool core::is_behind() const { return machine_->is_behind(); }

std::size_t core::known_count() const { return machine_->known_count(); }

} // namespace remora::discovery
