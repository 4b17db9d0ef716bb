// The node's connections: who may come in, who is dialled, and what happens when one is lost (dist_util.erl,
// net_kernel.erl; protocol.md 2.2, 3.10).
#include "node/signals.hpp"

#include "base/address.hpp"
#include "base/check.hpp"
#include "base/in_order.hpp"
#include "base/origins.hpp"
#include "base/overload.hpp"
#include "dist/flags.hpp"
#include "etf/reader.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <array>

namespace remora::node {

namespace {
constexpr char const* no_descriptors = "no_descriptors";
constexpr auto lost_race_pause = std::chrono::milliseconds(50);

std::string base36(std::uint64_t value) {
  static constexpr std::string_view digits = "0123456789abcdefghijklmnopqrstuvwxyz";
  std::string out;
  for (; value > 0; value /= 36) out.insert(out.begin(), digits[value % 36]);
  return out.empty() ? "0" : out;
}

std::string address_text(base::bytes_view ip) {
  if (ip.size() != 4 && ip.size() != 16) return {};
  base::ip_address out{.v6 = ip.size() == 16};
  std::copy(ip.begin(), ip.end(), out.bytes.begin());
  return base::write_address(out);
}

std::string whereabouts(std::string_view address, std::uint32_t creation) {
  return fmt::format("the one at {} with creation {}", address.empty() ? "an unknown address" : address,
                     creation);
}

// Signals to aliases are queued as ALTACT_SIG. A peer without it has no priorities, and takes no exit to an alias.
std::optional<etf::term> without_altact(etf::term control) {
  auto const parsed = dist::parse_control(control);
  if (!parsed) return control;
  if (auto const* const m = std::get_if<dist::exit2>(&parsed->message); m != nullptr && !m->to.as_pid())
    return std::nullopt;
  auto const* const m = std::get_if<dist::alias_send>(&parsed->message);
  if (m == nullptr) return control;
  etf::builder b;
  dist::write::alias_send(b, *m->from.as_pid(), *m->alias.as_reference(), false);
  return b.take();
}
} // namespace

carrier* core::find_connection(connection_id id) {
  auto const found = connections_.find(id);
  return found != connections_.end() ? found->second.get() : nullptr;
}

dist::connection* core::connection(connection_id id) {
  auto* const c = find_connection(id);
  return c != nullptr && c->wire ? &*c->wire : nullptr;
}

peer* core::find_peer(std::string_view name) {
  auto const found = peers_.find(name);
  return found != peers_.end() ? found->second.get() : nullptr;
}

dist::handshake_config core::handshake_config(std::uint32_t challenge) const {
  return {.our_name = options_.name,
          .creation = creation_,
          .flags = options_.hidden ? dist::flag::ours & ~dist::flag::published : dist::flag::ours,
          .cookie = options_.cookie,
          .challenge = challenge,
          .setup_time = options_.setup_time,
          .length_bytes = options_.over_tls ? std::size_t{4} : std::size_t{2}};
}

connection_id core::accepted(std::uint32_t challenge, base::time_point now, base::bytes_view from,
                             dist::proved_names proved, dist::shown_chain chain) {
  now_ = now;
  if (leaving_) return 0;
  if (unproven_.size() >= options_.limits.handshakes_max) evict_unproven("handshakes_max");
  auto const id = ++last_connection_;
  auto state = std::make_unique<carrier>();
  state->id = id;
  state->wire.emplace(dist::handshake::accept(handshake_config(challenge), now), options_.limits.connection,
                      now);
  state->incoming = true;
  state->origin = base::origin_of(from);
  state->address = address_text(from);
  state->proved = std::move(proved);
  state->applicant.chain = std::move(chain);
  unproven_.insert(id);
  watch_deadline(state->wire->next_deadline());
  ++connections_changed_;
  connections_.emplace(id, std::move(state));
  return id;
}

void core::tls_failed(std::string why, std::string from) {
  ++counts_.handshakes_failed;
  effects_.emplace_back(
      handshake_failed{.node = {}, .incoming = true, .reason = std::move(why), .detail = std::move(from)});
}

// The origin that holds most of the places loses the oldest of them: one that fills them all keeps out only itself.
void core::evict_unproven(char const* why) {
  if (unproven_.empty()) return;
  auto const origin = [&](connection_id id) { return std::string_view(find_connection(id)->origin); };
  on_closed(
      *base::oldest_of_most(unproven_, origin), why,
      fmt::format("{} handshakes were under way; this was the oldest from its address", unproven_.size()),
      true, why);
}

bool core::make_room(base::time_point now) {
  now_ = now;
  tell(notice{.level = "warning",
              .text = fmt::format(
                  "there is no descriptor for one more connection; {} are open. The hard limit of open "
                  "files (ulimit -Hn, systemd's LimitNOFILE) is too low for this cluster, or somebody "
                  "holds connections open",
                  connections_.size()),
              .event = no_descriptors});
  if (unproven_.empty()) return false;
  evict_unproven(no_descriptors);
  run_ready();
  return true;
}

bool core::somebody_says(std::string_view name) const {
  return std::any_of(unproven_.begin(), unproven_.end(),
                     [&](auto const id) { return connections_.at(id)->peer == name; });
}

bool core::may_add_peer(etf::atom const& name) const {
  return !leaving_ && name != name_ && etf::is_node_name(name.text()) &&
         peers_.size() < options_.limits.peers_max && (admission_.allows(name.text()) || is_owner(name));
}

// A name that is only said shall neither keep us from the node that has it, nor make both ends of a pair that
// dial each other lose one of two connections. So it is waited for, but for a moment only.
peer* core::want_peer(etf::atom const& name) {
  auto* const known = find_peer(name.text());
  if (known != nullptr && !std::exchange(known->needs_consent, false)) return known;
  if (known == nullptr && !may_add_peer(name)) return nullptr;
  auto& p = known != nullptr ? *known : new_peer(name);
  if (somebody_says(name.text())) {
    await(p, options_.limits.unproven_wait);
    p.parked = true;
  } else if (name == dials_us_) {
    await(p, options_.setup_time);
  } else if (dialling_suspended_ && !is_owner(name)) {
    await(p, options_.setup_time);
    p.dial_deferred = true;
  } else {
    dial(p);
  }
  return &p;
}

void core::suspend_dialling(bool suspended) {
  dialling_suspended_ = suspended;
  if (suspended) return;
  for (auto const* const entry : base::in_order(peers_)) {
    auto& p = *entry->second;
    if (std::exchange(p.dial_deferred, false) && p.where == peer::state::awaited) dial(p);
  }
}

void core::set_tick_time(base::duration time, base::duration transition) {
  auto& limits = options_.limits.connection;
  if (time != limits.tick_time) limits.earlier_tick_time = std::exchange(limits.tick_time, time);
  if (limits.earlier_tick_time == base::duration::zero()) return;
  limits.tick_transition_ends = std::max(limits.tick_transition_ends, now_ + transition);
  for (auto const& [id, c] : connections_) {
    if (!c->wire) continue;
    c->wire->take_tick_times(limits, now_);
    watch_deadline(c->wire->next_deadline());
  }
}

peer& core::new_peer(etf::atom const& name) {
  auto p = std::make_unique<peer>();
  p->name = name;
  auto const account = ledger_.of(name.text());
  p->kept = base::tally(account);
  p->links.charge(base::tally(account));
  p->monitors.charge(base::tally(account));
  return *peers_.emplace(name, std::move(p)).first->second;
}

void core::dial(peer& p, std::string_view host, std::uint16_t port) {
  auto const id = ++last_connection_;
  auto state = std::make_unique<carrier>();
  state->id = id;
  state->peer = p.name;
  state->by_port = port != 0;
  ++connections_changed_;
  connections_.emplace(id, std::move(state));
  p.where = peer::state::dialling;
  p.parked = false;
  p.connection = id;
  p.deadline = now_ + options_.setup_time;
  watch_deadline(p.deadline);
  auto target = port != 0 ? fmt::format("@{}", host) : std::string(p.name.text());
  effects_.emplace_back(node::dial{.connection = id, .node = std::move(target), .port = port});
}

void core::connect(etf::atom const& peer) { want_peer(peer); }

etf::atom core::connect_to_port(std::string_view host, std::uint16_t port) {
  etf::atom placeholder(fmt::format("{}:{}", host, port));
  if (!leaving_ && peers_.size() < options_.limits.peers_max && find_peer(placeholder.text()) == nullptr)
    dial(new_peer(placeholder), host, port);
  return placeholder;
}

void core::dialled(connection_id id, std::uint32_t challenge, base::time_point now, base::bytes_view to,
                   dist::shown_chain chain, std::string pass, dist::name_check check_name) {
  now_ = now;
  auto* const c = find_connection(id);
  if (c == nullptr) return; // given up meanwhile: the driver was told to hang up
  c->address = address_text(to);
  c->applicant.chain = std::move(chain);
  c->check_name = std::move(check_name);
  auto config = handshake_config(challenge);
  config.pass = std::move(pass);
  if (auto const* const cookie = admission_.cookie_of(c->peer.text())) config.cookie = *cookie;
  auto const rival = rivals_.find(c->peer);
  config.yields = rival != rivals_.end() && rival->second >= options_.limits.taken_back_max;
  c->wire.emplace(
      dist::handshake::initiate(std::move(config), std::string(c->by_port ? "" : c->peer.text()), now),
      options_.limits.connection, now);
  if (auto* const p = find_peer(c->peer.text())) p->deadline.reset(); // the handshake has its own
  watch_deadline(c->wire->next_deadline());
  seek_verdict(*c);
}

void core::dial_failed(connection_id id, std::string why, base::time_point now, std::string_view word,
                       dist::failure_cause cause) {
  now_ = now;
  auto* const c = find_connection(id);
  if (c == nullptr) return;
  auto const name = c->peer;
  ++connections_changed_;
  connections_.erase(id);
  peer_failed(name, std::move(why), word, cause);
  run_ready();
}

std::span<std::uint8_t> core::input_room(connection_id id) {
  auto* const wire = connection(id);
  base::check(wire != nullptr, "driver: room for a known connection");
  return wire->input_room();
}

void core::received(connection_id id, std::size_t count, base::time_point now) {
  now_ = now;
  auto* const c = find_connection(id);
  if (c == nullptr || !c->wire) return;
  counts_.bytes_in += count;
  c->traffic.read(count);
  c->wire->received(count, now);
  pump(id);
  run_ready();
}

void core::read_buffered(connection_id id, base::time_point now) {
  now_ = now;
  pump(id);
  run_ready();
}

bool core::reading_wanted(connection_id id) const {
  auto const found = connections_.find(id);
  return found != connections_.end() && found->second->wire && !found->second->closing &&
         !found->second->wire->paused();
}

// Every event may end the connection, and with it anything that points at it: what the table says is asked
// again whenever the table has changed. Whoever got a message runs before the next one is read, while it is
// in the cache.
void core::pump(connection_id id) {
  auto* c = find_connection(id);
  auto seen = connections_changed_;
  while (c != nullptr && !c->closing && c->wire && !c->wire->paused() && !c->wire->out().overflown()) {
    auto e = c->wire->next(now_);
    if (!c->wire->out().empty()) mark_writable(*c);
    if (!e) return;
    auto* const s = std::get_if<dist::signal>(&*e);
    c->more_expected = s != nullptr && std::holds_alternative<dist::monitor_p>(s->control);
    if (s != nullptr)
      on_signal(*c->owner, *s, id);
    else
      handle(id, *e);
    run_all();
    if (std::exchange(seen, connections_changed_) != connections_changed_) c = find_connection(id);
  }
}

void core::handle(connection_id id, dist::connection::event& e) {
  std::visit(base::overload{
                 [&](dist::handshake::named const& n) { on_named(id, n); },
                 [&](dist::handshake::lost_race const&) { on_lost_race(id); },
                 [&](dist::handshake::challenged const& challenged) { on_challenged(id, challenged); },
                 [&](dist::handshake::authenticated const&) { on_authenticated(id); },
                 [&](dist::handshake::up const& up) { on_up(id, up); },
                 [&](dist::signal& s) { on_signal(*find_connection(id)->owner, s, id); },
                 [&](dist::connection::closed& c) {
                   on_closed(id, std::move(c.reason), std::move(c.detail), true, c.word, c.cause);
                 },
             },
             e);
}

// The peer is admitted. What remains is whether there is room for it, and whether its name is connected already.
void core::answer_name(carrier& c, dist::handshake::named const& n) {
  auto const id = c.id;
  auto& wire = *c.wire;
  if (peers_.size() >= options_.limits.peers_max && find_peer(n.name) == nullptr)
    return turn_away(c, "peers_max", fmt::format("there are {} peers already", peers_.size()));
  if (auto const* const cookie = admission_.cookie_of(n.name)) wire.use_cookie(*cookie);
  if (n.wants_name) { // a dynamic name: hidden, and it does not listen
    auto given = fmt::format("{}@{}", base36(random_.next()), n.name);
    if (!etf::is_node_text(given))
      return turn_away(c, "bad_name", "there is no room for a name before its host");
    c.peer = etf::atom(given);
    auto const creation = etf::random_creation(random_.next());
    wire.decide(dist::status::named, now_, std::move(given), creation);
    return mark_writable(c);
  }
  c.creation = n.creation;
  mark_writable(c);
  if (c.peer == name_)
    return turn_away(c, "own_name",
                     fmt::format("{} has this node's own name; this one has creation {}",
                                 whereabouts(c.address, c.creation), creation_));
  auto* p = find_peer(n.name);
  if (p != nullptr && p->where == peer::state::up) return wire.decide(dist::status::alive, now_);
  // Both dial at once: the attempt of the greater name survives.
  bool const both = p != nullptr && p->where == peer::state::dialling;
  if (both && name_.text() > c.peer.text()) {
    wire.decide(dist::status::nok, now_);
    return drop_connection(id, true); // not a failure: the peer waits for ours
  }
  wire.decide(both ? dist::status::ok_simultaneous : dist::status::ok, now_); // ours goes on: it answers nok
}

// What we have for the peer waits for its attempt: a second connection, dialled while that one is being set
// up, would make both ends lose one of them.
void core::await(peer& p, base::duration time) {
  p.where = peer::state::awaited;
  p.connection = 0;
  p.deadline = now_ + time;
  watch_deadline(p.deadline);
}

// The attempt that was awaited came to nothing, and whoever made it may not even have been that peer: what
// waits for the connection gets one of our own.
void core::awaited_in_vain(peer& p) {
  if (p.needs_consent) return;
  if (p.queue.empty() && p.waiting_connected.empty())
    take_peer(p.name);
  else
    dial(p);
}

void core::on_lost_race(connection_id id) {
  auto& c = *find_connection(id);
  if (c.by_port) return on_closed(id, "it is dialling this node", {}, false);
  if (auto* const p = find_peer(c.peer.text()); p != nullptr && p->connection == id) {
    // The peer's attempt cannot reach a node that only dials, so that node tries again.
    await(*p, options_.only_dials ? lost_race_pause : options_.setup_time);
    p->parked = options_.only_dials;
  }
  drop_connection(id, false);
}

// We prove first, and to whoever was listed under that name. If the challenge is one that this node has made
// itself, its answer would let a stranger in here; OTP has no such rule, and dials no lists.
void core::on_challenged(connection_id id, dist::handshake::challenged const& c) {
  if (auto why = why_answerer_is_refused(*find_connection(id), c.peer); !why.empty())
    return on_closed(id, std::move(why), {}, true, "not_allowed");
  bool const ours = std::any_of(connections_.begin(), connections_.end(), [&](auto const& other) {
    return other.second->wire && other.second->wire->outstanding() == c.challenge;
  });
  if (ours)
    refuse_challenge(id);
  else if (guard_)
    guard_(id, c.challenge);
  else
    answer_challenge(id);
}

void core::refuse_challenge(connection_id id) {
  auto* const c = find_connection(id);
  if (c == nullptr || c->closing || !c->wire || !c->wire->challenged()) return; // its time was over
  constexpr auto why = dist::handshake_error::reflected;
  on_closed(id, std::string(dist::describe(why)), {}, true, dist::name_of(why));
}

std::string_view core::dialled_name(connection_id id) {
  auto const* const c = find_connection(id);
  return c != nullptr && !c->incoming ? c->peer.text() : std::string_view();
}

bool core::waits_for_answer(connection_id id) {
  auto const* const c = find_connection(id);
  return c != nullptr && !c->closing && c->wire && c->wire->challenged();
}

void core::answer_challenge(connection_id id) {
  auto* const c = find_connection(id);
  if (c == nullptr || c->closing || !c->wire || !c->wire->challenged()) return; // its time was over
  c->wire->answer(now_);
  watch_deadline(c->wire->next_deadline());
  mark_writable(*c);
}

// The proof is right: it has the cookie. That it has the name, too, is only said.
void core::on_authenticated(connection_id id) {
  auto* const p = find_peer(find_connection(id)->peer.text());
  if (p != nullptr && p->where == peer::state::up) return contest(id, *p);
  take_over(id);
}

// In OTP a node that says `true` to `alive` takes the name and ends the other one's connection. So any member could
// speak for any other one. Here the node that is connected is asked for a sign of life first, by a monitor of a name
// that no process has: every emulator answers that by itself. A node that was started again does not answer on its
// old connection, and loses it. The owner is on this machine, and when it ends its connection ends at once: so no
// other node takes its name.
void core::contest(connection_id id, peer& p) {
  bool const asked = std::any_of(contests_.begin(), contests_.end(), [&](auto const other) {
    auto const* const c = find_connection(other);
    return c != nullptr && c->peer == p.name;
  });
  auto& c = *find_connection(id);
  c.contests = now_ + options_.limits.sign_of_life_wait;
  contests_.insert(id);
  watch_deadline(c.contests);
  if (asked) return;
  p.is_alive = is_owner(p.name);
  if (!p.wire->wire->paused()) p.unread_since.reset();
  if (p.is_alive) return;
  auto const ref = new_reference();
  p.asked_alive = ref;
  auto const nobody = etf::make(etf::am(sign_of_life_name));
  etf::pid const us{.node = name_, .id = 0, .serial = 0, .creation = creation_};
  signal_to(p.name.text(), 0, false,
            [&](etf::builder& b, peer const&) { dist::write::monitor_p(b, us, nobody, ref); });
}

// At the end of each step.
void core::settle_contests() {
  for (auto const id : std::vector<connection_id>(contests_.begin(), contests_.end())) {
    auto* const c = find_connection(id);
    if (c == nullptr || c->closing) {
      contests_.erase(id);
      continue;
    }
    auto* const p = find_peer(c->peer.text());
    bool const up = p != nullptr && p->where == peer::state::up;
    if (up && !p->is_alive && now_ < *c->contests) continue;
    if (up && !p->is_alive && p->wire->wire->paused()) { // it may have answered: a mailbox here is full
      if (!p->unread_since) p->unread_since = now_;
      if (now_ < *p->unread_since + options_.limits.unread_wait) {
        c->contests = now_ + options_.limits.sign_of_life_wait;
        watch_deadline(c->contests);
        continue;
      }
    }
    contests_.erase(id);
    if (up && p->is_alive) {
      c->wire->refuse_name();
      on_closed(id, "name_in_use", describe_rivals(*p, *c), true, "name_in_use");
    } else {
      take_over(id);
    }
  }
}

std::string core::describe_rivals(peer const& p, carrier const& c) const {
  return fmt::format("there are two nodes of this name: {} is connected, answers and stays; {} is refused",
                     whereabouts(p.wire->address, p.creation), whereabouts(c.address, c.creation));
}

// OTP gives a name's place to the last who asks for it. Two nodes of one name that are connected again after each loss
// would take it from each other for ever, and each time the peer would tell everybody that a node is down. So who has
// taken the place back and lost it at once a few times leaves it to the other one, for as long as the peer says that it
// is there.
void core::lost_again(carrier const& c) {
  auto const& l = options_.limits;
  if (!c.took_over || now_ - *c.took_over >= l.taken_within || rivals_.size() >= l.peers_max) return;
  if (++rivals_[c.peer] != l.taken_back_max) return; // Once may be a restart, and then the peer has stopped.
  tell(notice{.level = "warning",
              .text = fmt::format(
                  "another node is called {}, too: {} gave it the place of this one, whose creation is "
                  "{}; give one of them another name",
                  name_.text(), c.peer.text(), creation_),
              .event = "name_in_use",
              .fields = {{"peer", std::string(c.peer.text())}}});
}

// An older connection of that name is torn down completely before the peer hears of success.
void core::take_over(connection_id id) {
  drop_older(etf::atom(find_connection(id)->peer), id);
  auto* const c = find_connection(id);
  if (c == nullptr) return;
  auto const up = c->wire->proceed(now_);
  mark_writable(*c);
  on_up(id, up);
}

void core::drop_older(etf::atom const& name, connection_id newer) {
  if (auto* const p = find_peer(name.text())) {
    auto const old = p->connection;
    if (p->where == peer::state::up)
      peer_lost(name, "connection_closed", "the peer opened a new connection");
    else
      p->connection = 0;
    if (old != 0 && old != newer) drop_connection(old, false);
  }
}

void core::on_up(connection_id id, dist::handshake::up const& up) {
  auto& c = *find_connection(id);
  unproven_.erase(id);
  std::string const dialled_as(c.by_port ? c.peer.text() : "");
  if (c.by_port) {
    tell_noconnection(*take_peer(c.peer), {.word = "answered"});
    drop_older(etf::atom(up.peer), id);
  }
  c.peer = etf::atom(up.peer);
  auto* p = find_peer(up.peer);
  if (p != nullptr && p->overflown) {
    peer_failed(c.peer, "queue_limit");
    p = nullptr;
  }
  if (p == nullptr) p = &new_peer(c.peer);
  p->where = peer::state::up;
  p->parked = false;
  p->needs_consent = false;
  barred_.erase(p->name);
  p->connection = id;
  p->wire = &c;
  c.owner = p;
  c.up_since = now_;
  p->deadline.reset();
  p->flags = up.flags;
  p->hidden = (up.flags & dist::flag::published) == 0;
  p->command = c.command;
  p->creation = up.creation;
  if (up.took_over)
    c.took_over = now_;
  else
    rivals_.erase(c.peer); // nobody else is there
  ++counts_.connections;
  tell_peer(peer_up{.node = up.peer,
                    .hidden = p->hidden,
                    .incoming = c.incoming,
                    .command = c.command,
                    .dialled_as = dialled_as});
  if (!p->hidden) {
    for (auto const& told : members_observers_) told(up.peer);
    node_event("nodeup", p->name);
  }
  forget_queue(*p);
  for (auto& q : std::exchange(p->queue, {})) {
    if (drop_stale(*p, etf::view(q.control))) continue;
    auto const control = p->takes_altact() ? std::optional(q.control) : without_altact(q.control);
    if (!control) continue;
    c.wire->out().push(q.sender, (*control)->bytes(), q.payload);
    ++counts_.signals_out;
    ++c.traffic.signals_out;
  }
  if (!c.wire->out().busy()) wake_writers(p->name, std::exchange(p->waiting_writable, {}));
  for (auto const waiter : std::exchange(p->waiting_connected, {}))
    if (auto* const process = find_process(waiter)) schedule(*process);
  watch_deadline(c.wire->next_deadline());
  mark_writable(c);
}

// Queued before it was known which incarnation comes: OTP hangs up on these when they are for the one before
// (protocol.md 3.8). True: not to be sent.
bool core::drop_stale(peer& p, etf::view control) {
  auto const parsed = dist::parse_control(control);
  if (!parsed) return false;
  auto const* const message = &parsed->message;
  auto const stale = [&](etf::view to) {
    auto const pid = to.as_pid();
    return pid && p.knows_as_gone(*pid);
  };
  if (auto const* const m = std::get_if<dist::exit>(message)) return stale(m->to);
  if (auto const* const m = std::get_if<dist::unlink_id_ack>(message)) return stale(m->to);
  auto const* const m = std::get_if<dist::unlink_id>(message);
  if (m == nullptr || !stale(m->to)) return false;
  if (auto* const ours = local(m->from)) ours->links.remove(*m->to.as_pid(), p.links);
  return true;
}

bool core::more_expected(connection_id id) const {
  auto const found = connections_.find(id);
  return found != connections_.end() && found->second->more_expected;
}

void core::closed(connection_id id, std::string why, base::time_point now, std::string_view word,
                  dist::failure_cause cause) {
  now_ = now;
  auto* const c = find_connection(id);
  if (c == nullptr) return;
  if (c->closing) {
    connections_.erase(id);
    return;
  }
  on_closed(id, std::string(word.empty() ? "connection_closed" : word), std::move(why), false, word, cause);
  run_ready();
}

// A failed handshake's last words (not_allowed) are still written if the socket lives.
void core::on_closed(connection_id id, std::string reason, std::string detail, bool socket_lives,
                     std::string_view word, dist::failure_cause cause) {
  auto& c = *find_connection(id);
  auto const name = c.peer;
  auto* const p = name.empty() ? nullptr : find_peer(name.text());
  bool const owns = p != nullptr && p->connection == id;
  if (owns && p->where == peer::state::up) {
    if (reason == "connection_closed")
      lost_again(c);
    else if (reason != "net_tick_timeout")
      ++counts_.frames_refused;
    peer_lost(name, std::move(reason), std::move(detail), word);
    return drop_connection(id, false);
  }
  ++counts_.handshakes_failed;
  if (c.awaits_verdict && word == dist::name_of(dist::handshake_error::timeout))
    reason = "the application's VM did not judge its certificate within net_setuptime, and may be hanging";
  if (!socket_lives && c.wire && c.wire->awaits_ack())
    detail += "; most likely its cookie is not that of this node";
  // In TLS 1.3 a peer refuses our certificate only after our part of that handshake is over.
  if (word.empty() && dist::is_tls_refusal(cause)) word = "tls";
  if (word.empty()) word = "handshake_closed"; // by the peer, without a word: most likely the cookies differ
  auto text = word == "tls" || word == closed_unanswered ? detail : std::string();
  // So ends an attempt that lost a race: closed before it has said its name, or where another one of that
  // name is up.
  bool const lost_race = !socket_lives && (name.empty() || (p != nullptr && p->where == peer::state::up));
  if (!lost_race && reason != no_descriptors) // make_room() tells of all of them
    effects_.emplace_back(handshake_failed{.node = std::string(name.text()),
                                           .incoming = c.incoming,
                                           .reason = std::move(reason),
                                           .detail = std::move(detail),
                                           .word = std::string(word)});
  bool const incoming = c.incoming;
  drop_connection(id, socket_lives);
  if (owns) return dial_over(name, {.word = std::string(word), .text = std::move(text), .cause = cause});
  if (incoming && p != nullptr && p->where == peer::state::awaited && !somebody_says(name.text()))
    awaited_in_vain(*p);
}

// The peer broke a rule on an incoming handshake: what was answered is still written, then it ends.
void core::refuse(connection_id id, std::string reason, std::string detail) {
  auto const& c = *find_connection(id);
  ++counts_.handshakes_failed;
  effects_.emplace_back(handshake_failed{.node = std::string(c.peer.text()),
                                         .incoming = c.incoming,
                                         .reason = std::move(reason),
                                         .detail = std::move(detail)});
  drop_connection(id, true);
}

// With `flush` all that was said is to arrive: the connection stays for the driver until it says closed().
void core::drop_connection(connection_id id, bool flush) {
  auto* const c = find_connection(id);
  if (c == nullptr || c->closing) return;
  unproven_.erase(id);
  effects_.emplace_back(hang_up{id});
  ++connections_changed_;
  c->owner = nullptr;
  if (flush && c->wire && (c->wire->connected() || !c->wire->out().empty())) {
    c->closing = true;
    mark_writable(*c);
  } else {
    connections_.erase(id);
  }
}

void core::disconnect(std::string_view name, std::string reason) {
  auto* const p = find_peer(name);
  if (p == nullptr) return;
  auto const id = p->connection;
  auto const atom = p->name;
  if (p->where == peer::state::up)
    peer_lost(atom, std::move(reason), {});
  else
    peer_failed(atom, std::move(reason));
  if (id != 0) drop_connection(id, true);
}

void core::peer_lost(etf::atom name, std::string reason, std::string detail, std::string_view word) {
  auto const gone = take_peer(name);
  bar(*gone);
  tell_noconnection(*gone, {.word = word.empty() ? reason : std::string(word)});
  tell_peer(peer_down{.node = std::string(name.text()),
                      .reason = std::move(reason),
                      .detail = std::move(detail),
                      .word = std::string(word),
                      .command = gone->command});
  if (!gone->hidden) node_event("nodedown", name);
}

// It never came up. Those that would hear noconnection from a lost peer hear it now; what was queued is lost.
void core::peer_failed(etf::atom name, std::string reason, std::string_view word, dist::failure_cause cause) {
  auto const* const p = find_peer(name.text());
  if (p == nullptr || p->where == peer::state::up) return;
  effects_.emplace_back(dial_failed_notice{.node = std::string(name.text()), .reason = reason});
  if (word.empty()) return dial_over(name, {.word = std::move(reason)});
  dial_over(name, {.word = std::string(word), .text = std::move(reason), .cause = cause});
}

void core::dial_over(etf::atom const& name, no_connection const& why) {
  ++counts_.dials_failed;
  tell_noconnection(*take_peer(name), why);
}

void core::tell_peer(effect e) {
  effects_.push_back(e);
  for (auto const& told : peers_observers_) told(e);
}

void core::forget_queue(peer& p) { queued_bytes_ -= std::exchange(p.queued_bytes, 0); }

std::unique_ptr<peer> core::take_peer(etf::atom const& name) {
  auto const found = peers_.find(name);
  base::check(found != peers_.end(), "take_peer: it is there");
  auto gone = std::move(found->second);
  peers_.erase(found);
  forget_queue(*gone);
  return gone;
}

// OTP's order (protocol.md 3.10): links, then monitors and pending spawns; node events follow. The peer is
// out of the tables already, so nothing of a new connection can come in between.
void core::tell_noconnection(peer const& gone, no_connection const& why) {
  for (auto const* const m : base::in_order(gone.monitors.all()))
    if (auto* const p = find_process(m->second)) monitors::remove_watcher(p->watchers, {m->first, gone.name});
  std::vector<local_id> everybody;
  for (auto const& [id, p] : processes_)
    if (!p->links.empty() || !p->monitors.empty() || !p->spawns.empty()) everybody.push_back(id);
  std::sort(everybody.begin(), everybody.end());
  auto const noconnection = etf::make(etf::am("noconnection"));
  for (auto const id : everybody)
    if (auto* const p = find_process(id)) break_links(*p, gone.name, noconnection);
  for (auto const id : everybody)
    if (auto* const p = find_process(id)) fire_monitors(*p, gone.name, noconnection);
  for (auto const id : gone.waiting_connected)
    if (auto* const p = find_process(id)) {
      p->connect_failure = why;
      schedule(*p);
    }
  wake_writers(gone.name, gone.waiting_writable);
  release_throttled(gone.throttled);
}

// Some may wait for something else by now: their time was over.
void core::wake_writers(etf::atom const& peer, std::vector<local_id> const& waiting) {
  for (auto const id : waiting)
    if (auto* const p = find_process(id);
        p != nullptr && p->waiting.for_what == waiting::what::writable && p->waiting.peer == peer)
      schedule(*p);
}

void core::break_links(process& p, etf::atom const& node, etf::term const& reason) {
  auto const linked = p.links.forget_peer(node);
  if (p.guarded && !p.trap_exit) return; // a lost connection does not end a guarded process
  for (auto const& other : linked) kill_or_deliver_exit(p, other, reason, true);
}

void core::fire_monitors(process& p, etf::atom const& node, etf::term const& reason) {
  std::vector<etf::reference> fired;
  for (auto const& [ref, w] : p.monitors.all())
    if ((w.target.pid ? w.target.pid->node : w.target.node) == node) fired.push_back(ref);
  std::sort(fired.begin(), fired.end());
  for (auto const& ref : fired) {
    auto const was = p.monitors.take(ref);
    fire_down(p, ref, was->target, reason);
  }
  std::vector<etf::reference> spawns;
  for (auto const& [ref, s] : p.spawns)
    if (s.peer == node) spawns.push_back(ref);
  std::sort(spawns.begin(), spawns.end());
  for (auto const& ref : spawns) {
    p.spawns.erase(ref);
    deliver(p, etf::make(etf::tup(etf::am("spawn_reply"), ref, etf::am("error"), reason)));
  }
}

void core::written(connection_id id, std::size_t count, base::time_point now) {
  now_ = now;
  auto* const c = find_connection(id);
  if (c == nullptr || !c->wire) return;
  auto& wire = *c->wire;
  bool const was_busy = wire.out().busy();
  wire.written(count);
  counts_.bytes_out += count;
  c->traffic.written(count);
  if (!was_busy) return;
  if (auto* const p = c->owner) {
    note_progress(*p);
    if (!wire.out().busy()) wake_writers(p->name, std::exchange(p->waiting_writable, {}));
  }
  run_ready();
}

void core::mark_writable(carrier& c) {
  if (c.marked) return;
  c.marked = true;
  writable_.push_back(c.id);
}

std::vector<connection_id> core::take_writable() {
  for (auto const id : writable_)
    if (auto* const c = find_connection(id)) c->marked = false;
  return std::exchange(writable_, {});
}

void core::close_overflown() {
  for (auto const& name : std::exchange(overflown_peers_, {})) {
    auto* const p = find_peer(name.text());
    if (p == nullptr || !p->overflown) continue;
    auto const id = p->connection;
    peer_failed(name, "queue_limit");
    if (id != 0) drop_connection(id, false);
  }
  if (overflown_.empty()) return;
  for (auto const id : std::exchange(overflown_, {}))
    if (auto* const wire = connection(id); wire != nullptr && wire->out().overflown())
      on_closed(id, "outbox_limit",
                fmt::format("{} bytes wait for a peer that does not read them", wire->out().bytes()), true);
}

// A peer that makes this node keep too much. All of it goes with the connection.
void core::close_overdrawn() {
  if (!ledger_.overdrawn()) return;
  for (auto const& name : ledger_.take_overdrawn())
    if (auto const* const p = find_peer(name); p != nullptr && p->where == peer::state::up)
      violation(
          p->connection,
          fmt::format("what it makes us keep is more than kept_bytes_per_peer_max: {} bytes", ledger_.max()));
}

// Deadlines move with every byte; only the earliest one known is kept, waking too early is harmless, and each
// wake finds the true one again.
void core::watch_deadline(std::optional<base::time_point> when) {
  connections_deadline_ = base::earliest(connections_deadline_, when);
}

void core::wake_connections() {
  if (!connections_deadline_ || now_ < *connections_deadline_) return;
  std::vector<connection_id> due;
  for (auto const& [id, c] : connections_)
    if (c->wire && !c->closing) due.push_back(id);
  std::sort(due.begin(), due.end());
  for (auto const id : due) {
    auto* const c = find_connection(id);
    if (c == nullptr || c->closing || !c->wire) continue;
    auto e = c->wire->wake(now_);
    if (!c->wire->out().empty() && !c->awaits_verdict) mark_writable(*c);
    if (e) handle(id, *e);
  }
  std::vector<etf::atom> late;
  for (auto const& [name, p] : peers_)
    if (p->deadline && *p->deadline <= now_) late.push_back(name);
  std::sort(late.begin(), late.end());
  for (auto const& name : late) {
    auto& p = *find_peer(name.text());
    if (p.parked) {
      dial(p);
      continue;
    }
    auto const id = p.connection;
    peer_failed(name, "timeout");
    if (id != 0) drop_connection(id, false);
  }
  connections_deadline_.reset();
  for (auto const& [id, c] : connections_)
    if (c->wire && !c->closing) watch_deadline(c->wire->next_deadline());
  for (auto const& [name, p] : peers_) watch_deadline(p->deadline);
  for (auto const id : contests_)
    if (auto const* const c = find_connection(id)) watch_deadline(c->contests);
}

void core::leave(base::time_point now) {
  now_ = now;
  leaving_ = true;
  auto const shutdown = etf::make(etf::am("shutdown"));
  std::vector<local_id> all;
  for (auto const& [id, p] : processes_) all.push_back(id);
  std::sort(all.begin(), all.end(), std::greater<>()); // youngest first, as a supervisor stops its children
  for (auto const id : all)
    if (auto* const p = find_process(id)) terminate(*p, shutdown);
  run_ready(); // and then hang_up_all(); within a process both wait until it does
}

void core::hang_up_all() {
  std::vector<connection_id> open;
  for (auto const& [id, c] : connections_) open.push_back(id);
  std::sort(open.begin(), open.end());
  for (auto const id : open) drop_connection(id, true);
  peers_.clear();
}

std::vector<std::string> core::peers(bool visible, bool hidden) const {
  std::vector<std::string> out;
  for (auto const& [name, p] : peers_)
    if (p->where == peer::state::up && (p->hidden ? hidden : visible)) out.emplace_back(name.text());
  std::sort(out.begin(), out.end());
  return out;
}

std::vector<std::string> core::members() const {
  auto out = peers(true, true);
  std::erase_if(out, [this](auto const& name) { return !is_member(name); });
  return out;
}

bool core::is_member(std::string_view name) const {
  return connected(name) && (!is_hidden(name) || peers_.find(name)->second->counted);
}

void core::count_as_member(std::string_view name) {
  if (!connected(name) || is_member(name)) return;
  find_peer(name)->counted = true;
  for (auto const& told : members_observers_) told(std::string(name));
}

bool core::connected(std::string_view name) const {
  auto const found = peers_.find(name);
  return found != peers_.end() && found->second->where == peer::state::up;
}

bool core::is_hidden(std::string_view name) const {
  return connected(name) && peers_.find(name)->second->hidden;
}

bool core::shares(std::string_view name, std::uint64_t flag) const {
  auto const found = peers_.find(name);
  return found != peers_.end() && found->second->where == peer::state::up &&
         (found->second->flags & flag) != 0;
}

std::uint32_t core::creation_of(std::string_view name) const {
  return connected(name) ? peers_.find(name)->second->creation : 0;
}

std::vector<std::string> core::busy_peers() const {
  std::vector<std::string> out;
  for (auto const& [name, p] : peers_)
    if (p->where == peer::state::up && p->wire->wire->out().busy()) out.emplace_back(name.text());
  std::sort(out.begin(), out.end());
  return out;
}

std::size_t core::outbox_bytes() const {
  std::size_t bytes = 0;
  for (auto const& [id, c] : connections_)
    if (c->wire) bytes += c->wire->out().bytes();
  return bytes;
}

} // namespace remora::node
