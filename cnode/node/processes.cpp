// The node's processes: their life, mailboxes, links and monitors (erl_proc_sig_queue.c, erl_process.c;
// protocol.md 3.6, 3.9).
#include "node/signals.hpp"

#include "base/check.hpp"
#include "base/in_order.hpp"
#include "dist/flags.hpp"
#include "etf/reader.hpp"
#include "node/running_work.hpp"

#include <fmt/format.h>

#include <algorithm>

namespace remora::node {

namespace {

constexpr std::uint32_t reference_first_word_bits = 18; // OTP refuses more (external.c, MAX_REFERENCE)

etf::term atom_term(std::string_view text) { return etf::make(etf::am(text)); }

// What a monitor signal calls its object: the pid, or the name alone.
etf::term wire_object(destination const& target) {
  return target.pid ? etf::make(*target.pid) : etf::make(target.name);
}

constexpr std::size_t large_reason_bytes = 1U << 20U;
constexpr std::size_t enveloped_bytes_max = 4096; // See process::wants_envelopes.

etf::term oversized_reason(etf::term const& reason) {
  return etf::make(etf::tup(etf::am("invalid_term"),
                            fmt::format("an exit reason of {} bytes is above the limit", reason.size())));
}

} // namespace

core::core(core_options options)
    : options_(std::move(options)), ledger_(options_.limits.kept_bytes_per_peer_max), name_(options_.name),
      random_(options_.seed) {
  for (auto const& app : options_.app_nodes) owners_.emplace_back(app);
}

core::~core() {
  ended_while_blocked_.clear();
  for (auto& [id, p] : processes_) p->coroutine = {}; // frames may refer to each other's processes
}

void core::start(std::uint32_t creation, base::time_point now) {
  creation_ = creation;
  now_ = now;
  started_ = now;
  for (auto& [id, p] : processes_) { // spawned before there was a creation
    base::check(!p->coroutine, "start: before anything runs");
    p->pid.creation = creation;
    if (p->leader.node == name_) p->leader.creation = creation;
  }
  default_leader_.creation = creation;
  run_ready();
}

process& core::new_process(body run, etf::pid leader, std::string initial_call) {
  auto p = std::make_unique<process>();
  p->id = ++last_process_;
  p->pid = {.node = name_,
            .id = static_cast<std::uint32_t>(p->id),
            .serial = static_cast<std::uint32_t>(p->id >> 32U),
            .creation = creation_};
  p->leader = leader.node.empty() ? p->pid : std::move(leader); // without services it is nobody's
  p->initial_call = std::move(initial_call);
  p->run = std::move(run);
  if (running_ != nullptr) p->token = running_->token;
  auto& out = *p;
  processes_.emplace(p->id, std::move(p));
  ++counts_.spawned;
  schedule(out);
  return out;
}

etf::pid core::spawn(body run, std::string_view name, std::string_view initial_call) {
  require_own_thread();
  base::check(name.empty() || !is_registered(name), "spawn: the name is free");
  auto& p = new_process(std::move(run), default_leader_, std::string(initial_call));
  if (!name.empty()) {
    p.name = etf::atom(name);
    names_.insert_or_assign(p.name, p.id);
  }
  return p.pid;
}

// A process that is ending has its name no more, though it may not have run to its end yet.
bool core::is_registered(std::string_view name) const {
  auto const found = names_.find(name);
  return found != names_.end() && !processes_.at(found->second)->dying;
}

bool core::name_is_free(std::string_view name) const {
  return !name.empty() && name != "undefined" && etf::is_atom_text(base::as_bytes(name)) &&
         !reserved_.contains(name) && !is_registered(name);
}

process* core::find_process(local_id id) {
  auto const found = processes_.find(id);
  return found != processes_.end() ? found->second.get() : nullptr;
}

process* core::find_process(etf::pid const& p) {
  if (p.creation != creation_ || p.node != name_) return nullptr;
  auto* const found = find_process(local_id_of(p));
  return found != nullptr && !found->dying ? found : nullptr;
}

process* core::find_process(etf::reference const& alias) {
  auto const found = aliases_.find(alias);
  return found != aliases_.end() ? find_process(found->second.owner) : nullptr;
}

process* core::find_registered(std::string_view name) {
  auto const found = names_.find(name);
  auto* const p = found != names_.end() ? find_process(found->second) : nullptr;
  return p != nullptr && !p->dying ? p : nullptr;
}

std::vector<std::string> core::registered() const {
  std::vector<std::string> out;
  for (auto const& [name, id] : names_) out.emplace_back(name.text());
  std::sort(out.begin(), out.end());
  return out;
}

std::vector<etf::pid> core::processes() const {
  std::vector<etf::pid> out;
  for (auto const& [id, p] : processes_) out.push_back(p->pid);
  std::sort(out.begin(), out.end());
  return out;
}

// Running.

void core::schedule(process& p) {
  if (p.scheduled) return;
  p.scheduled = true;
  ready_.push_back(p.id);
}

void core::run_ready() {
  if (running_ != nullptr) return;
  run_all();
  if (!last_.empty()) run_last();
  if (!contests_.empty()) settle_contests();
  close_overflown();
  close_overdrawn();
  if (leaving_ && ready_.empty()) hang_up_all();
}

// What is said to be last again meanwhile waits for the next step, which next_deadline() makes now.
void core::run_last() {
  for (auto& [id, message] : std::exchange(last_, {}))
    if (auto* const p = find_process(id)) deliver(*p, std::move(message));
  run_all();
}

// Two processes that answer each other for ever must not starve the rest: what is left runs when the driver
// has looked at its sockets, because next_deadline() says now.
void core::run_all() {
  if (running_ != nullptr) return;
  for (auto left = options_.limits.runs_per_step_max; left > 0 && !ready_.empty(); --left) {
    auto const id = ready_.front();
    ready_.pop_front();
    if (auto* const p = find_process(id)) resume(*p);
  }
  release_held();
}

void core::resume(process& p) {
  recorded_turn const turn(p);
  p.scheduled = false;
  if (p.dying) return finish(p, std::move(*p.dying));
  if (p.is_blocked || throttle(p)) return;
  set_deadline(p, std::nullopt);
  auto const next = std::exchange(p.waiting, {}).resume;
  running_ = &p;
  bool const is_watched = handler_time_max_ > base::duration::zero();
  auto const began = is_watched ? read_stopwatch() : now_;
  try {
    if (!p.coroutine) {
      p.coroutine = p.run(self(*this, p));
      p.coroutine.handle().resume();
    } else {
      next.resume();
    }
  } catch (...) { // run() itself, before there was a coroutine
    running_ = nullptr;
    return finish(p, crash_reason(p));
  }
  running_ = nullptr;
  if (is_watched) warn_if_slow(p, began);
  if (p.dying) return finish(p, std::move(*p.dying));
  if (!p.coroutine.done()) return;
  try {
    p.coroutine.take();
  } catch (exit_process const&) {
    return finish(p, current_failure().reason);
  } catch (...) {
    return finish(p, crash_reason(p));
  }
  finish(p, p.end_reason ? *p.end_reason : atom_term("normal"));
}

// Within a handler: what escaped from a process's body. A bug of that service, not of the node: it costs the
// process.
etf::term core::crash_reason(process const& p) {
  auto reason = current_failure().reason;
  // The loggers of Erlang and Elixir expect the emulator's {Reason, Stack} from another node.
  bool const is_logged_here = p.leader.node == name_ || p.leader.node.empty();
  report_crash(p, is_logged_here ? reason : etf::make(etf::tup(reason, etf::lst())));
  return reason;
}

// Where its group leader lives, as OTP does: there to the logger of that node (utils.c,
// send_error_term_to_logger; protocol.md 5.5), which is lost where there is no connection.
void core::report_crash(process const& p, etf::term const& reason) {
  if (reason.size() > large_reason_bytes)
    return report_crash(p, etf::make(etf::tup(oversized_reason(reason), etf::lst())));
  auto const& node = p.leader.node;
  if (node == name_ || node.empty()) {
    effects_.emplace_back(process_crashed{
        .process = p.name.empty() ? p.initial_call : std::string(p.name.text()), .reason = reason});
    return;
  }
  using etf::am;
  etf::builder meta;
  meta.map(3).atom("pid").pid(p.pid).atom("gl").pid(p.leader).atom("error_logger");
  meta.map(2).atom("emulator").boolean(true).atom("tag").atom("error");
  auto const report = etf::make(etf::tup(am("log"), am("error"),
                                         etf::str("Error in process ~p on node ~p with exit value:~n~p~n"),
                                         etf::lst(p.pid, name_, *reason), *meta.take()));
  signal_to(
      node.text(), p.id, false,
      [&](etf::builder& b, peer const&) { dist::write::reg_send(b, p.pid, "logger_proxy"); }, report);
}

void core::terminate(process& p, etf::term reason) {
  if (p.dying) return;
  p.dying = std::move(reason);
  schedule(p); // its frame is destroyed when nothing of it is on the stack
}

// 3.9: demonitor what it watched, tell its watchers, then its links.
void core::finish(process& p, etf::term reason) {
  auto const id = p.id;
  // Each link and watcher gets a copy, and together they must not cost a connection.
  auto const copies = std::max<std::size_t>(1, p.watchers.all().size() + p.links.all().size());
  if (reason.size() > large_reason_bytes && reason.size() > options_.limits.connection.out.bytes_max / copies)
    reason = oversized_reason(reason);
  for (auto const& hook : std::exchange(p.on_exit, {})) hook(self(*this, p), reason);
  abandon(p);
  if (p.vital && !leaving_)
    effects_.emplace_back(vital_ended{.process = p.name.empty() ? p.initial_call : std::string(p.name.text()),
                                      .reason = reason});
  set_deadline(p, std::nullopt);
  if (!p.is_blocked) p.coroutine = {};
  if (!p.name.empty()) // another may have it by now
    if (auto const found = names_.find(p.name); found != names_.end() && found->second == id)
      names_.erase(found);
  for (auto const& alias : p.aliases) aliases_.erase(alias);
  for (auto const& [ref, request] : p.spawns)
    if (auto* const to = find_peer(request.peer.text());
        to != nullptr && request.options.link && to->orphans.size() < options_.limits.links_per_peer_max)
      to->add_orphan(ref, reason);
  drop_monitors(p);
  tell_watchers(p, reason);
  tell_links(p, reason);
  p.mailbox.clear();
  p.urgent.clear();
  p.mailbox_bytes = 0;
  release_mailbox(p);
  if (p.is_blocked) ended_while_blocked_.emplace(id, std::move(processes_.at(id)));
  processes_.erase(id);
}

bool core::is_owner(etf::atom const& node) const {
  return node == name_ || std::find(owners_.begin(), owners_.end(), node) != owners_.end();
}

void core::set_vital(etf::pid const& who) {
  if (auto* const p = find_process(who)) p->vital = p->guarded = true;
}

void core::guard_process(etf::pid const& who) {
  if (auto* const p = find_process(who)) p->guarded = true;
}

void core::drop_monitors(process& p) {
  auto const all = p.monitors.take_all();
  for (auto const* const entry : base::in_order(all)) {
    auto const& [ref, w] = *entry;
    auto const& node = w.target.where();
    if (node == name_) {
      if (auto* const other = find_process(w.local)) monitors::remove_watcher(other->watchers, {ref, name_});
      continue;
    }
    send_demonitor(p, ref, w.target, node);
  }
}

void core::send_demonitor(process const& p, etf::reference const& ref, destination const& target,
                          etf::atom const& node) {
  auto const object = wire_object(target);
  signal_to(node.text(), p.id, false,
            [&](etf::builder& b, peer const&) { dist::write::demonitor_p(b, p.pid, object, ref); });
}

void core::tell_watchers(process& p, etf::term const& reason) {
  auto const all = monitors::take_all(p.watchers);
  for (auto const* const entry : base::in_order(all)) tell_watcher(p, entry->first, entry->second, reason);
}

void core::tell_watcher(process const& p, watch_key const& key, watcher const& w, etf::term const& reason) {
  auto const& ref = key.ref;
  if (w.by.node == name_) {
    auto* const by = find_process(w.by);
    if (by == nullptr) return;
    if (auto const was = by->monitors.take(ref)) fire_down(*by, ref, was->target, reason);
    return;
  }
  auto* const to = find_peer(w.by.node.text());
  if (to == nullptr) return;
  monitors::remove(to->monitors, ref);
  if (exits_unseen(p)) return;
  etf::builder source;
  if (w.name.empty())
    source.pid(p.pid);
  else
    source.atom(w.name);
  bool const payload = to->takes_exit_payload();
  signal_to(
      w.by.node.text(), p.id, false,
      [&](etf::builder& b, peer const&) {
        dist::write::monitor_p_exit(b, etf::view(source.bytes()), w.by, ref, reason, payload);
      },
      payload ? reason : etf::term());
}

void core::tell_links(process& p, etf::term const& reason) {
  auto const all = p.links.all(); // a copy: they go one by one
  for (auto const* const one : base::in_order(all)) {
    auto const& [other, entry] = *one;
    if (other.node != name_) {
      if (auto* const to = find_peer(other.node.text()); to != nullptr) p.links.remove(other, to->links);
      if (entry.active && !exits_unseen(p)) exit_signal(&p, p.pid, other, reason);
      continue;
    }
    auto* const q = find_process(local_id_of(other)); // it may be about to end, too
    if (q == nullptr) continue;
    links::part(p.links, p.pid, q->links, other);
    if (entry.active) kill_or_deliver_exit(*q, p.pid, reason, true);
  }
}

// PAYLOAD_EXIT: a link's end.
void core::exit_signal(process* from, etf::pid const& from_pid, etf::pid const& to, etf::view reason) {
  auto* const p = find_peer(to.node.text());
  if (p == nullptr || p->knows_as_gone(to)) return;
  bool const payload = p->takes_exit_payload();
  signal_to(
      to.node.text(), from != nullptr ? from->id : local_id_of(from_pid), false,
      [&](etf::builder& b, peer const&) { dist::write::exit(b, from_pid, to, reason, payload); },
      payload ? etf::term(reason) : etf::term());
}

// An exit signal arrives: by a link `kill` is a reason like others, by exit/2 it cannot be trapped.
void core::kill_or_deliver_exit(process& p, etf::pid const& from, etf::term const& reason, bool by_link,
                                bool urgent) {
  if (by_link) urgent = p.priority_links.erase(from) > 0;
  bool const kill = !by_link && reason->is_atom("kill");
  if (kill) return terminate(p, atom_term("killed"));
  if (p.trap_exit) return deliver(p, etf::make(etf::tup(etf::am("EXIT"), from, *reason)), 0, {}, urgent);
  if (reason->is_atom("normal") && from != p.pid) return;
  terminate(p, reason);
}

// Mailboxes.

// What a process waits for may be among what is not read yet: while it waits it is given more room.
bool core::mailbox_full(process const& p) const {
  bool const waits = p.waiting.for_what == waiting::what::message && !p.suspended;
  auto const factor = waits ? options_.limits.mailbox_wait_factor : 1;
  return p.mailbox_bytes > options_.limits.mailbox_bytes_max * factor ||
         p.mailbox.size() + p.urgent.size() > options_.limits.mailbox_messages_max * factor;
}

namespace {

// What only the emulator of this node says: that what `p` watches has ended, that a process was spawned for
// it, that a node came or went. Our references are counted, so others can name them. Processes of others may
// send what they like, but this is not heard from them.
bool is_ours_to_say(process const& p, etf::view message, etf::atom const& us) {
  auto const arity = message.arity();
  if (!arity) return false;
  if (*arity == 2)
    return p.node_monitor &&
           (message.element(0)->is_atom("nodeup") || message.element(0)->is_atom("nodedown"));
  bool const by_reference = (*arity == 5 && message.element(0)->is_atom("DOWN")) ||
                            (*arity == 4 && message.element(0)->is_atom("spawn_reply"));
  return by_reference && message.element(1)->node_text() == us.text();
}

} // namespace

void core::deliver(process& p, etf::term message, connection_id via, etf::atom const& speaker, bool urgent,
                   envelope const& sent) {
  if (p.dying || (!speaker.empty() && is_ours_to_say(p, message, name_))) return;
  if (auto* const deputy = p.deputy != 0 && p.is_for_deputy(message) ? find_process(p.deputy) : nullptr)
    return deliver(*deputy, std::move(message), via, speaker, urgent, sent);
  if (p.wants_envelopes) [[unlikely]] {
    bool const is_large = message.size() > enveloped_bytes_max;
    etf::builder b;
    b.tuple(is_large ? 2 : 3);
    (sent.sender.empty() ? b.nil() : b.copy(sent.sender)).boolean(sent.sent_to_name);
    if (is_large) {
      p.wants_envelopes = false;
      deliver(p, b.take(), via, speaker, urgent, sent);
      p.wants_envelopes = true;
    } else {
      message = b.copy(message).take();
    }
  }
  auto token = running_ != nullptr ? running_->token : read_trace_token(sent.token);
  if (p.waiting.for_what == waiting::what::message && !p.waiting.message->has_value() &&
      (!*p.waiting.pattern || (*p.waiting.pattern)(message))) {
    *p.waiting.message = std::move(message);
    p.speaker = speaker;
    p.token = std::move(token);
    return schedule(p);
  }
  p.mailbox_bytes += message.size();
  (urgent ? p.urgent : p.mailbox)
      .push_back({.message = std::move(message), .speaker = speaker, .token = std::move(token)});
  if (via == 0 || !mailbox_full(p)) return;
  // The owner's connection also carries the deputy's messages, so a slow third node stops it as late as possible.
  bool const is_spared = p.deputy != 0 && p.throttled && is_owner(speaker) &&
                         p.mailbox_bytes <= options_.limits.connection.out.bytes_max &&
                         p.mailbox.size() <= options_.limits.mailbox_messages_max;
  if (!is_spared) hold_connection(p, via);
}

void core::hold_connection(process& p, connection_id via) {
  auto* const c = find_connection(via);
  if (c == nullptr || !c->wire || std::find(p.held.begin(), p.held.end(), via) != p.held.end()) return;
  p.held.push_back(via);
  add_hold(*c);
}

void core::add_hold(carrier& c) {
  ++c.holds;
  c.wire->pause();
  watch_deadline(c.wire->next_deadline());
}

void core::remove_hold(carrier& c) {
  if (!c.wire || c.holds == 0 || --c.holds > 0) return;
  c.wire->resume(now_);
  if (c.owner != nullptr) c.owner->unread_since.reset();
  effects_.emplace_back(resume_reading{c.id});
}

// Half empty again, waiting for what is not in it, or gone: the connections that filled it are read on.
void core::release_mailbox(process& p) {
  bool const half_empty = p.mailbox_bytes <= options_.limits.mailbox_bytes_max / 2 &&
                          p.mailbox.size() + p.urgent.size() <= options_.limits.mailbox_messages_max / 2;
  bool const waits = p.waiting.for_what == waiting::what::message && !p.suspended && !mailbox_full(p);
  if (p.held.empty() || (!half_empty && !waits)) return;
  for (auto const id : std::exchange(p.held, {}))
    if (auto* const c = find_connection(id)) remove_hold(*c);
}

std::optional<etf::term> core::take_message(process& p, self::pattern const& wanted) {
  if (auto first = take_from(p.urgent, p, wanted)) return first;
  return take_from(p.mailbox, p, wanted);
}

std::optional<etf::term> core::take_from(std::deque<letter>& letters, process& p,
                                         self::pattern const& wanted) {
  auto const found =
      wanted ? std::find_if(letters.begin(), letters.end(), [&](auto const& m) { return wanted(m.message); })
             : letters.begin();
  if (found == letters.end()) return std::nullopt;
  auto message = std::move(found->message);
  p.speaker = std::move(found->speaker);
  p.token = std::move(found->token);
  if (found == letters.begin())
    letters.pop_front();
  else
    letters.erase(found);
  p.mailbox_bytes -= message.size();
  release_mailbox(p);
  return message;
}

void core::set_deadline(process& p, std::optional<base::time_point> when) {
  if (p.deadline) deadlines_.erase({*p.deadline, p.id});
  p.deadline = when;
  if (when) deadlines_.emplace(*when, p.id);
}

void core::wake(base::time_point now) {
  now_ = now;
  while (!deadlines_.empty() && deadlines_.begin()->first <= now) {
    auto* const p = find_process(deadlines_.begin()->second);
    base::check(p != nullptr, "a deadline belongs to a process");
    set_deadline(*p, std::nullopt);
    if (p->waiting.for_what == waiting::what::message && !p->waiting.message->has_value()) p->token.reset();
    schedule(*p);
  }
  wake_connections();
  run_ready();
}

std::optional<base::time_point> core::next_deadline() const {
  if (!ready_.empty() || !last_.empty()) return now_;
  if (deadlines_.empty()) return connections_deadline_;
  return base::earliest(deadlines_.begin()->first, connections_deadline_);
}

// Links and monitors that our processes set.

etf::reference core::new_reference() {
  auto const n = ++last_reference_;
  return {.node = name_,
          .creation = creation_,
          .count = 3,
          .words = {static_cast<std::uint32_t>(n & ((1U << reference_first_word_bits) - 1)),
                    static_cast<std::uint32_t>(n >> reference_first_word_bits),
                    static_cast<std::uint32_t>(n >> (reference_first_word_bits + 32U))}};
}

void core::fire_down(process& to, etf::reference const& ref, destination const& target, etf::view reason) {
  to.aliases.erase(ref);
  aliases_.erase(ref);
  auto const down = [&](auto const& object) {
    return etf::make(etf::tup(etf::am("DOWN"), ref, etf::am("process"), object, reason));
  };
  bool const urgent = to.priority_monitors.erase(ref) > 0;
  deliver(to, target.pid ? down(*target.pid) : down(etf::tup(target.name, target.node)), 0, {}, urgent);
}

void core::monitor(process& p, destination const& other, etf::reference const& ref) {
  destination target = other;
  if (!target.pid && target.node.empty()) target.node = name_;
  auto const node = target.where();
  if (node == name_) {
    auto* const q = target.pid ? find_process(*target.pid) : find_registered(target.name.text());
    if (q == nullptr) return fire_down(p, ref, target, atom_term("noproc"));
    return p.monitors.add(ref, target, q->id, q->watchers, name_,
                          {.by = p.pid, .name = target.pid ? etf::atom() : target.name});
  }
  p.monitors.add(ref, target);
  auto const object = wire_object(target);
  auto const status = signal_to(node.text(), p.id, true, [&](etf::builder& b, peer const&) {
    dist::write::monitor_p(b, p.pid, object, ref);
  });
  if (status != send_status::dropped || find_peer(node.text()) != nullptr) return;
  p.monitors.take(ref);
  fire_down(p, ref, target, atom_term("noconnection"));
}

void core::demonitor(process& p, etf::reference const& ref) {
  p.priority_monitors.erase(ref);
  p.aliases.erase(ref);
  aliases_.erase(ref);
  auto const was = p.monitors.take(ref);
  if (!was) return;
  auto const& node = was->target.where();
  if (node != name_) return send_demonitor(p, ref, was->target, node);
  if (auto* const q = find_process(was->local)) monitors::remove_watcher(q->watchers, {ref, name_});
}

void core::link(process& p, etf::pid const& other) {
  if (other == p.pid) return;
  if (other.node == name_) {
    auto* const q = find_process(other);
    if (q == nullptr) return kill_or_deliver_exit(p, other, atom_term("noproc"), true);
    return links::join(p.links, p.pid, q->links, other);
  }
  auto const* const entry = p.links.find(other);
  if (entry != nullptr && entry->active) return;
  auto const status = signal_to(other.node.text(), p.id, true,
                                [&](etf::builder& b, peer const&) { dist::write::link(b, p.pid, other); });
  auto* const to = find_peer(other.node.text());
  if (to != nullptr && !p.links.add(other, to->links)) p.links.renew(other);
  if (status == send_status::dropped && to == nullptr)
    kill_or_deliver_exit(p, other, atom_term("noconnection"), true);
}

void core::unlink(process& p, etf::pid const& other) {
  p.priority_links.erase(other);
  auto const* const entry = p.links.find(other);
  if (entry == nullptr || !entry->active) return;
  if (other.node == name_) {
    auto* const q = find_process(local_id_of(other)); // it may be about to end
    base::check(q != nullptr, "unlink: who has ended has no links");
    q->priority_links.erase(p.pid);
    return links::part(p.links, p.pid, q->links, other);
  }
  auto* const to = find_peer(other.node.text());
  base::check(to != nullptr, "unlink: a lost peer has no links");
  if (to->knows_as_gone(other)) {
    p.links.remove(other, to->links);
    return;
  }
  bool const old = to->where == peer::state::up && (to->flags & dist::flag::unlink_id) == 0;
  auto const id = ++last_unlink_;
  if (old)
    p.links.remove(other, to->links);
  else
    p.links.set_unlinking(other, id);
  signal_to(other.node.text(), p.id, false, [&](etf::builder& b, peer const&) {
    if (old)
      dist::write::unlink(b, p.pid, other);
    else
      dist::write::unlink_id(b, id, p.pid, other);
  });
}

void core::node_event(std::string_view what, etf::atom const& node) {
  std::vector<local_id> subscribed;
  for (auto const& [id, p] : processes_)
    if (p->node_monitor) subscribed.push_back(id);
  std::sort(subscribed.begin(), subscribed.end());
  for (auto const id : subscribed)
    if (auto* const p = find_process(id)) deliver(*p, etf::make(etf::tup(etf::am(what), node)));
}

void core::send(destination const& to, etf::term const& message) {
  require_own_thread();
  if (to.pid ? to.pid->node == name_ : to.node.empty() || to.node == name_) {
    auto* const p = to.pid ? find_process(*to.pid) : find_registered(to.name.text());
    if (p != nullptr) deliver(*p, message);
  }
  run_ready();
}

} // namespace remora::node
