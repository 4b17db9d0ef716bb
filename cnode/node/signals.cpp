// What the node does with each control message (dist.c, erts_net_message; protocol.md 3.5 to 3.9).
#include "node/signals.hpp"

#include "node/running_work.hpp"

#include <fmt/format.h>

namespace remora::node {

send_status core::queue_signal(peer& p, std::uint64_t sender, etf::view control,
                               dist::payload const& payload) {
  std::size_t const size = control.bytes().size() + payload.size();
  if (p.overflown) return send_status::dropped;
  p.queued_bytes += size;
  queued_bytes_ += size;
  if (p.queued_bytes > options_.limits.peer_queue_bytes_max ||
      queued_bytes_ >
          options_.limits.queue_bytes_max) { // no silent hole: all that waits is lost, and told so
    p.overflown = true;
    overflown_peers_.push_back(p.name);
    return send_status::dropped;
  }
  p.queue.push_back({.sender = sender, .control = etf::term(control), .payload = payload});
  return send_status::sent;
}

void core::on_signal(peer& from, dist::signal& s, connection_id via) {
  ++counts_.signals_in;
  if (from.wire != nullptr) ++from.wire->traffic.signals_in;
  if (!s.beyond_limit.empty()) {
    bool const is_message = std::holds_alternative<dist::send>(s.control) ||
                            std::holds_alternative<dist::reg_send>(s.control) ||
                            std::holds_alternative<dist::alias_send>(s.control);
    tell(notice{.level = "warning",
                .text = fmt::format("{} from {} is beyond a limit: {}{}",
                                    is_message ? "a message" : "a signal's term", from.name.text(),
                                    s.beyond_limit, is_message ? "; it is dropped" : ""),
                .event = "beyond_limit"});
    if (is_message && !s.caller.empty()) refuse_call(from, s.caller);
    if (is_message) return;
  }
  if (diversion_ && diversion_(from.name, s)) return;
  std::visit([&](auto const& message) { on(from, message, s.payload, via); }, s.control);
}

// A call that is left out is not answered by whom it was for. Who called has set a monitor before (gen:call), and waits for
// it as well. The package's calls have none here, and an alias to answer to.
void core::refuse_call(peer& from, etf::view caller) {
  auto const pair = caller.tuple<2>();
  if (!pair) return;
  auto const alias = etf::alias_of((*pair)[1]);
  auto const ref = alias ? alias : (*pair)[1].as_reference();
  auto const id = ref ? from.monitors.find(*ref) : std::nullopt;
  auto* const p = id ? find_process(*id) : nullptr;
  if (p == nullptr) {
    if (!alias) return;
    etf::pid const us{.node = name_, .id = 0, .serial = 0, .creation = creation_};
    signal_to(
        from.name.text(), 0, false,
        [&](etf::builder& b, peer const& to) { dist::write::alias_send(b, us, *alias, to.takes_altact()); },
        etf::make(etf::tup((*pair)[1], etf::tup(etf::am("error"), etf::am("system_limit")))));
    return;
  }
  watch_key const key{*ref, from.name};
  auto const by = p->watchers.all().at(key);
  monitors::remove_watcher(p->watchers, key);
  tell_watcher(*p, key, by, etf::make(etf::am("system_limit")));
}

process* core::local(etf::view pid) {
  auto const p = pid.borrow_pid();
  if (!p || p->creation != creation_ || p->node != name_.text()) return nullptr;
  auto* const found = find_process(local_id_of(*p));
  return found != nullptr && !found->dying ? found : nullptr;
}

bool core::sent_by(peer const& from, etf::view pid) const { return pid.node_text() == from.name.text(); }

// The node ends with each of its vital processes: that is its owner's to decide.
bool core::may_end(peer const& from, process const& p) const { return !p.guarded || is_owner(from.name); }

void core::violation(connection_id id, std::string_view what) {
  on_closed(id, "protocol_violation", std::string(what), true);
}

void core::on(peer& from, dist::link const& m, etf::term const& /*payload*/, connection_id via) {
  if (!sent_by(from, m.from)) return violation(via, "a link from a process that is not the peer's");
  auto const other = *m.from.as_pid();
  auto const refuse = [&](std::string_view why) { // of an earlier incarnation's pid, too: answered as sent
    exit_signal(nullptr, *m.to.as_pid(), other, etf::make(etf::am(why)));
  };
  auto* const p = local(m.to);
  if (p == nullptr) return refuse("noproc");
  if (from.links.size() >= options_.limits.links_per_peer_max && p->links.find(other) == nullptr)
    return refuse("system_limit");
  p->links.add(other, from.links);
}

void core::on(peer& from, dist::send const& m, etf::term const& payload, connection_id via) {
  if (auto* const p = local(m.to))
    deliver(*p, payload, via, from.name, false, {.sender = m.from, .token = m.token});
}

void core::on(peer& from, dist::reg_send const& m, etf::term const& payload, connection_id via) {
  if (m.name.is_atom(fan_out_name)) return fan_out(from, payload, via);
  if (auto* const p = find_registered(*m.name.atom_text()))
    deliver(*p, payload, via, from.name, false, {.sender = m.from, .sent_to_name = true, .token = m.token});
}

// Here and now, not by a process of its own: what the same sender sends behind it must not overtake.
void core::fan_out(peer& from, etf::term const& payload, connection_id via) {
  if (payload->is_atom("here") && !std::exchange(from.fans_out, true))
    for (auto const& told : remora_observers_) told(from.name);
  auto const pair = payload->tuple<2>();
  auto pids = pair ? (*pair)[0].list() : std::nullopt;
  if (!pids) return;
  etf::term const message((*pair)[1]); // shared by all that get it
  ++fans_;
  std::size_t again = 0;
  while (auto const pid = pids->next()) {
    auto* const p = local(*pid);
    if (p == nullptr) continue;
    // Who joined a group twice gets it twice. But a pid is short, and what it costs to read the message may be much.
    bool const has_it = std::exchange(p->fan, fans_) == fans_;
    if (has_it && (again += message.size()) > options_.limits.fan_out_again_max) continue;
    deliver(*p, message, via, from.name);
  }
}

alias const* core::find_alias(etf::view ref) const {
  auto const found = aliases_.find(*ref.as_reference());
  return found != aliases_.end() ? &found->second : nullptr;
}

void core::on(peer& from, dist::alias_send const& m, etf::term const& payload, connection_id via) {
  auto const* const to = find_alias(m.alias);
  auto* const p = to != nullptr ? find_process(to->owner) : nullptr;
  if (p != nullptr)
    deliver(*p, payload, via, from.name, m.priority && p->priority_aliases.contains(*m.alias.as_reference()),
            {.sender = {}, .token = m.token});
}

void core::on(peer& from, dist::exit const& m, etf::term const& payload, connection_id via) {
  if (!sent_by(from, m.from)) return violation(via, "an exit of a process that is not the peer's");
  auto* const p = local(m.to);
  if (p == nullptr) return;
  auto const other = *m.from.as_pid();
  auto const* const entry = p->links.find(other);
  if (entry == nullptr) return;
  bool const active = entry->active;
  p->links.remove(other, from.links);
  if (active && may_end(from, *p))
    kill_or_deliver_exit(*p, other, m.reason.empty() ? payload : etf::term(m.reason), true);
}

void core::on(peer& from, dist::exit2 const& m, etf::term const& payload, connection_id via) {
  if (!sent_by(from, m.from)) return violation(via, "an exit of a process that is not the peer's");
  auto const* const to = m.to.what() == etf::kind::reference ? find_alias(m.to) : nullptr;
  auto* const p = to != nullptr ? find_process(to->owner) : local(m.to);
  if (p != nullptr && may_end(from, *p))
    kill_or_deliver_exit(*p, *m.from.as_pid(), m.reason.empty() ? payload : etf::term(m.reason), false,
                         m.priority && to != nullptr && p->priority_aliases.contains(*m.to.as_reference()));
}

void core::on(peer& from, dist::unlink const& m, etf::term const& /*payload*/, connection_id via) {
  if (!sent_by(from, m.from)) return violation(via, "an unlink of a process that is not the peer's");
  auto* const p = local(m.to);
  if (p == nullptr) return;
  p->links.remove(*m.from.as_pid(), from.links);
  p->priority_links.erase(*m.from.as_pid());
}

void core::on(peer& from, dist::unlink_id const& m, etf::term const& /*payload*/, connection_id via) {
  if (!sent_by(from, m.from)) return violation(via, "an unlink of a process that is not the peer's");
  auto const other = *m.from.as_pid();
  if (auto* const p = local(m.to)) {
    auto const* const entry = p->links.find(other);
    if (entry != nullptr && entry->active) p->links.remove(other, from.links);
    p->priority_links.erase(other);
  }
  // Always acknowledged, also for the dead: otherwise the peer keeps an inactive entry and ignores our later
  // links.
  auto const ours = *m.to.as_pid();
  signal_to(from.name.text(), local_id_of(ours), false,
            [&](etf::builder& b, peer const&) { dist::write::unlink_id_ack(b, m.id, ours, other); });
}

void core::on(peer& from, dist::unlink_id_ack const& m, etf::term const& /*payload*/, connection_id via) {
  if (!sent_by(from, m.from))
    return violation(via, "an unlink acknowledgement of a process that is not the peer's");
  auto* const p = local(m.to);
  if (p == nullptr) return;
  auto const other = *m.from.as_pid();
  auto const* const entry = p->links.find(other);
  if (entry != nullptr && !entry->active && entry->unlink_id == m.id) p->links.remove(other, from.links);
}

// What a process prints, and what it calls elsewhere prints, goes to its leader.
void core::on(peer& from, dist::group_leader const& m, etf::term const& /*payload*/, connection_id /*via*/) {
  if (auto* const p = local(m.to); p != nullptr && may_end(from, *p)) p->leader = *m.leader.as_pid();
}

void core::on(peer& from, dist::monitor_p const& m, etf::term const& /*payload*/, connection_id via) {
  if (!sent_by(from, m.from)) return violation(via, "a monitor of a process that is not the peer's");
  auto const by = *m.from.as_pid();
  auto const ref = *m.ref.as_reference();
  auto const name = m.target.atom_text();
  auto* const p = name ? find_registered(*name) : local(m.target); // a name is resolved once, now
  auto const refuse = [&](std::string_view why) {
    auto const reason = etf::make(etf::am(why));
    auto const asked = m.target.borrow_pid();
    auto const sender = asked ? local_id_of(*asked) : 0; // behind the last that it sent
    bool const payload = from.takes_exit_payload();
    signal_to(
        from.name.text(), sender, false,
        [&](etf::builder& b, peer const&) {
          dist::write::monitor_p_exit(b, m.target, by, ref, reason, payload);
        },
        payload ? reason : etf::term());
  };
  if (p == nullptr) return refuse("noproc");
  if (from.monitors.size() >= options_.limits.monitors_per_peer_max) return refuse("system_limit");
  monitors::add(from.monitors, ref, p->id, p->watchers,
                {.by = by, .name = name ? etf::atom::recent(*name) : etf::atom()});
}

void core::on(peer& from, dist::demonitor_p const& m, etf::term const& /*payload*/, connection_id via) {
  if (!sent_by(from, m.from)) return violation(via, "a demonitor of a process that is not the peer's");
  auto const ref = *m.ref.as_reference();
  auto const id = from.monitors.find(ref);
  if (!id) return;
  monitors::remove(from.monitors, ref);
  if (auto* const p = find_process(*id)) monitors::remove_watcher(p->watchers, {ref, from.name});
}

void core::on(peer& from, dist::monitor_p_exit const& m, etf::term const& payload, connection_id /*via*/) {
  if (from.asked_alive && m.ref.as_reference() == from.asked_alive) from.is_alive = true;
  auto* const p = local(m.to);
  if (p == nullptr) return;
  auto const ref = *m.ref.as_reference();
  auto const* const found = p->monitors.find(ref);
  // It crossed our demonitor; or it speaks of a process that is another's.
  if (found == nullptr || found->target.where() != from.name) return;
  auto const was = p->monitors.take(ref);
  fire_down(*p, ref, was->target, m.reason.empty() ? *payload : m.reason);
}

namespace {

// erts_parse_spawn_opts: tuning options are ours to ignore, unknown ones are badopt.
bool parse_spawn_options(etf::view options, spawn_options& out) {
  auto list = options.list();
  if (!list) return false;
  while (auto const option = list->next()) {
    if (option->is_atom("link"))
      out.link = true;
    else if (option->is_atom("monitor"))
      out.monitor = true;
    else if (auto const pair = option->tuple<2>()) {
      static constexpr std::string_view tuning[] = {
          "priority",           "fullsweep_after", "min_heap_size",
          "min_bin_vheap_size", "max_heap_size",   "message_queue_data",
          "scheduler",          "async_dist",      "monitor"};
      auto const known = std::find(std::begin(tuning), std::end(tuning), (*pair)[0].atom_text().value_or(""));
      if (known == std::end(tuning)) return false;
      if (*known == "monitor") out.monitor = true;
    } else
      return false;
  }
  return list->tail().what() == etf::kind::nil;
}

} // namespace

void core::on(peer& from, dist::spawn_request const& m, etf::term const& payload, connection_id via) {
  if (!sent_by(from, m.from)) return violation(via, "a spawn request of a process that is not the peer's");
  auto const req = *m.req.as_reference();
  auto const by = *m.from.as_pid();
  auto const fail = [&](std::string_view why) {
    auto const atom = etf::make(etf::am(why));
    signal_to(from.name.text(), 0, false,
              [&](etf::builder& b, peer const&) { dist::write::spawn_reply(b, req, by, 0, atom); });
  };
  spawn_options options;
  auto arguments = payload->list();
  if (payload->is_atom("system_limit")) return fail("system_limit");
  if (!parse_spawn_options(m.options, options) || !arguments || arguments->left() != m.arity)
    return fail("badopt");
  if (processes_.size() >= options_.limits.processes_max) return fail("system_limit");

  auto const module = *m.module.atom_text();
  auto const function = *m.function.atom_text();
  auto& child = new_process(spawned_body(module, function, payload), *m.leader.as_pid(),
                            fmt::format("{}:{}/{}", module, function, m.arity));
  child.parent = by;
  child.works_for = from.name;
  child.token = read_trace_token(m.token);
  if (options.link) child.links.add(by, from.links);
  child.kept = base::tally(ledger_.of(from.name.text())); // until it ends, which is not the connection's end
  // One large call must not overdraw the account, because the pause below comes too late for it.
  child.kept.add(sizeof(process) + std::min(payload.size(), ledger_.max() / 4));
  // Calls arrive faster than they end. The peer waits until this one has ended, or needs a message.
  if (ledger_.bytes_of(from.name.text()) > ledger_.max() / 2) hold_connection(child, via);
  if (options.monitor) monitors::add(from.monitors, req, child.id, child.watchers, {.by = by, .name = {}});
  std::uint32_t const flags =
      (options.link ? dist::spawn_flag_link : 0U) | (options.monitor ? dist::spawn_flag_monitor : 0U);
  etf::builder pid; // the reply precedes all that the child causes, hence the child's own order
  pid.pid(child.pid);
  signal_to(from.name.text(), child.id, false, [&](etf::builder& b, peer const&) {
    dist::write::spawn_reply(b, req, by, flags, etf::view(pid.bytes()));
  });
}

namespace {

// How a spawned function ends when it raises: {Error, Stack}, {{nocatch, Thrown}, Stack}, or the reason of an
// exit.
etf::term end_of(raised const& r, etf::term const& stack) {
  switch (r.how) {
  case raised::kind::error: return etf::make(etf::tup(*r.reason, stack));
  case raised::kind::throw_: return etf::make(etf::tup(etf::tup(etf::am("nocatch"), *r.reason), stack));
  case raised::kind::exit: break;
  }
  return r.reason;
}

} // namespace

// What the child runs. An unknown function is no failure of the spawn: the child starts, and dies of undef.
body core::spawned_body(std::string_view module, std::string_view name, etf::term const& arguments) {
  auto const* const f = functions_.find(module, name, arguments->list()->left());
  return [this, f, arguments, module = etf::atom::recent(module),
          name = etf::atom::recent(name)](self me) -> task<> {
    begin_function(me.raw(), module, name, arguments->list()->left());
    std::optional<etf::term> reason;
    try {
      if (f == nullptr) raise_error("undef");
      co_await (*f)(me, arguments);
    } catch (...) {
      auto const r = current_failure(options_.limits.connection.out.bytes_max);
      reason = end_of(r, functions_.trace(module.text(), name.text(), arguments, r.cause));
      if (r.how != raised::kind::exit) report_crash(me.raw(), *reason);
    }
    if (reason) me.end_with(*reason);
  };
}

void core::on(peer& from, dist::spawn_reply const& m, etf::term const& /*payload*/, connection_id via) {
  auto const ref = *m.req.as_reference();
  auto const child = m.result.as_pid();
  if (child && child->node != from.name)
    return violation(via, "a spawn reply with a process that is not the peer's");
  auto* const p = local(m.to);
  auto const orphan = from.take_orphan(ref);
  auto const reason = orphan ? *orphan : etf::make(etf::am(p == nullptr ? "noproc" : "abandoned"));
  auto const found = p != nullptr ? p->spawns.find(ref) : decltype(p->spawns.find(ref)){};
  if (p != nullptr && found != p->spawns.end() && found->second.peer != from.name) return; // not asked there
  if (p == nullptr || found == p->spawns.end()) {
    if (!child) return;
    // The requester is dead, or no longer waits: nothing of ours stays at the child. A link ends with the
    // reason of the dead, or abandoned (erlang:spawn_request_abandon/1; both seen from OTP 25).
    auto const us = *m.to.as_pid();
    if ((m.flags & dist::spawn_flag_monitor) != 0)
      signal_to(from.name.text(), 0, false,
                [&](etf::builder& b, peer const&) { dist::write::demonitor_p(b, us, m.result, ref); });
    if ((m.flags & dist::spawn_flag_link) != 0) exit_signal(nullptr, us, *child, reason);
    return;
  }
  auto const asked = found->second.options;
  p->spawns.erase(found);
  if (child && asked.monitor) p->monitors.add(ref, *child);
  if (child && asked.link) p->links.add(*child, from.links);
  deliver(*p, etf::make(etf::tup(etf::am("spawn_reply"), ref, etf::am(child ? "ok" : "error"), m.result)));
}

} // namespace remora::node
