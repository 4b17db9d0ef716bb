#include "global/core.hpp"

#include <utility>

namespace remora::global {

using etf::am;
using etf::make;
using etf::tup;

core::core(std::array<etf::pid, roles> pids, std::uint32_t creation, options opts, std::uint64_t seed)
    : state_(std::move(pids), creation, opts, seed), locker_(state_), registrar_(state_), partitions_(state_),
      joining_(state_, locker_, partitions_), reconciler_(state_), rejoining_(state_),
      mutual_(state_, joining_, partitions_), mesh_(state_), lock_expiry_(state_) {
  locker_.on_stalled = [this](etf::atom const& node) { joining_.abort(node); };
  joining_.on_doubt = [this] { mutual_.look_soon(); };
  joining_.on_rejoined = [this] { mesh_.rejoined(); };
  locker_.on_locked = [this](etf::atom const& node, std::uint64_t tag, lock_id const& id) {
    joining_.locked(node, tag, id);
  };
  partitions_.forget = [this](etf::atom const& node) {
    joining_.forget(node);
    registrar_.forget(node);
  };
  registrar_.on_awaiting_join = [this](etf::atom const& node) { locker_.hurry(node); };
  registrar_.set_kept_apart([this](etf::atom const& node) { return mesh_.is_kept_apart(node); });
  reconciler_.on_half_joined = [this](etf::atom const& node) { joining_.doubt(node); };
  reconciler_.rejoin = [this](etf::atom const& node) { rejoining_.begin(node); };
  mutual_.rejoin_if_native = [this](etf::atom const& node) {
    bool const is_native = reconciler_.is_native(node);
    if (is_native) rejoining_.begin(node);
    return is_native;
  };
  rejoining_.anew = [this](etf::atom const& node, bool ours) {
    if (!ours && joining_.begun_anew(node)) return; // both began
    // Its writes stop reaching this node, and a join drops only the rows of former members.
    if (!state_.nodes.is_known(node)) state_.drop_rows_of({{node, state_.now()}});
    joining_.forget(node);
    registrar_.forget(node);
    joining_.open_anew(node);
  };
}

void core::handle(event const& e, base::time_point now, effects& out) {
  auto const* const said = std::get_if<message>(&e);
  state_.begin(now, said != nullptr ? said->speaker : etf::atom());
  std::visit([this](auto const& what) { on(what); }, e);
  if (state_.take_unsettled()) {
    reconciler_.unsettled();
    mutual_.unsettled();
    mesh_.unsettled();
  }
  for (auto const& holder : state_.take_doubted()) reconciler_.compare_with(holder);
  reconciler_.follow_joins();
  lock_expiry_.update();
  joined_ = joined_ || (state_.nodes.knows_others() && state_.nodes.whole());
  state_.end(out);
}

std::optional<base::time_point> core::next_deadline() const {
  std::optional<base::time_point> next;
  for (auto const& when : {locker_.next_deadline(), registrar_.next_deadline(), joining_.next_deadline(),
                           partitions_.next_deadline(), reconciler_.next_deadline(), mutual_.next_deadline(),
                           mesh_.next_deadline(), lock_expiry_.next_deadline()})
    next = base::earliest(next, when);
  return next;
}

void core::on(tick const&) {
  locker_.wake();
  registrar_.wake();
  joining_.wake();
  partitions_.wake();
  reconciler_.wake();
  mutual_.wake();
  mesh_.wake();
}

void core::on(discovery_state const& e) {
  bool const starts = e.running && !state_.discovery.running;
  mesh_.set_discovery(e);
  if (starts) joining_.open_deferred();
}

void core::on(companion_of const& e) {
  state_.nodes.note_companion(e.node, e.vm);
  joining_.open_deferred();
}

void core::on(only_dials const& e) { state_.nodes.note_only_dials(e.node); }

void core::on(app_state const& e) {
  state_.app_hangs = e.hangs;
  mesh_.unsettled();
}

void core::on(node_up const& e) {
  state_.unsettle(); // it may know us already, or we it
  state_.nodes.connected(e.node, e.creation, e.is_app_node);
  partitions_.connected(e.node);
  mesh_.connected(e.node);
  joining_.node_up(e.node);
  if (e.is_app_node) joining_.open_deferred();
  if (state_.nodes.is_known(e.node)) state_.member_came(e.node);
}

void core::on(part const& e) { partitions_.part(e.node); }

void core::on(node_down const& e) {
  if (state_.nodes.is_app(e.node)) {
    registrar_.withdraw_all_of(e.node);
    recall_.vm_lost();
  }
  state_.nodes.disconnected(e.node);
  state_.unsettle();
  reconciler_.lost(e.node);
  partitions_.lost(e.node);
  mutual_.lost(e.node);
  // The words of three processes come in any order: calls to that node end with the first of them.
  locker_.gone(e.node, false);
}

void core::on(connect_result const& e) {
  joining_.connected(e.node, e.up);
  mutual_.connected(e.node, e.up);
}

void core::on(watched_ended const& e) {
  if (e.as == role::name_server && e.whom.pid) return state_.ended(*e.whom.pid);
  if (e.as == role::locker) return locker_.gone(e.whom.node, true);
  if (e.as == role::registrar) return registrar_.gone(e.whom.node, true);
}

void core::on(request const& e) { registrar_.submit(e); }
void core::on(resolve_request const& e) { joining_.resolve(e); }
void core::on(resolved_there const& e) { joining_.resolved_there(e); }
void core::on(callback_answer const& e) { joining_.callback_answer(e); }

std::optional<etf::atom> claimed_speaker(etf::view m) {
  auto const node_at = [](etf::view v, std::uint32_t n) -> std::optional<etf::atom> {
    auto const item = v.element(n);
    if (!item) return std::nullopt;
    if (auto const pid = item->as_pid()) return pid->node;
    auto const text = item->atom_text();
    return text ? std::optional(etf::atom(*text)) : std::nullopt;
  };
  auto const tag_of = [](etf::view v) {
    auto const arity = v.arity();
    return arity && *arity > 1 ? v.element(0)->atom_text().value_or("") : "";
  };
  auto const tag = tag_of(m);
  if (tag == "$gen_call") return node_at(*m.element(1), 0);
  if (tag == "init_connect_ack" || tag == "cancel_connect" || tag == "remove_connection")
    return node_at(m, 1);
  if (tag != "$gen_cast") return std::nullopt;
  auto const cast = *m.element(1);
  auto const what = tag_of(cast);
  if (what == "init_connect") return node_at(cast, 2);
  bool const names_itself = what == "lock_set" || what == "exchange" || what == "resolved" ||
                            what == "new_nodes" || what == "in_sync";
  return names_itself ? node_at(cast, 1) : std::nullopt;
}

void core::on(message const& e) {
  if (auto const claimed = claimed_speaker(*e.what);
      e.at == role::name_server && claimed && *claimed != e.speaker)
    return state_.complain("a message in the name of another node", *e.what);
  switch (e.at) {
  case role::name_server: return at_name_server(*e.what);
  case role::locker: return locker_.heard(*e.what);
  case role::registrar:
    if (!reconciler_.heard(*e.what) && !rejoining_.heard(*e.what) && !mutual_.heard(*e.what) &&
        !mesh_.heard(*e.what) && !lock_expiry_.heard(*e.what) && !recall_.heard(*e.what))
      registrar_.heard(*e.what);
    return;
  }
}

void core::at_name_server(etf::view m) {
  auto const arity = m.arity();
  auto const tag = arity && *arity > 0 ? m.element(0)->atom_text() : std::nullopt;
  if (!tag) return state_.complain("an unexpected message", m);
  if (*tag == "$gen_call" && *arity == 3) return call(*m.element(1), *m.element(2));
  if (*tag == "$gen_cast" && *arity == 2) return joining_.cast(*m.element(1));
  if (*tag == "init_connect_ack") return joining_.init_connect_ack(m);
  if (*tag == "cancel_connect") return joining_.cancel_connect(m);
  if (*tag == "lost_connection") {
    mesh_.unsettled(); // The VM may drop a node that this one keeps.
    state_.missing_rows.note_loss(state_.now());
    return partitions_.on_lost_connection(m);
  }
  if (*tag == "remove_connection" && *arity == 2 && m.element(1)->is_atom()) {
    etf::atom const node(*m.element(1)->atom_text());
    if (state_.potentially_known(node)) return partitions_.on_remove_connection(node);
    // The connection stays, but no write of that node reaches its rows here any more.
    state_.drop_rows_of({{node, state_.now()}});
    return joining_.doubt(node);
  }
  if (*tag == "whereis" && *arity == 3) { // obsolete: {whereis, Name, From}
    auto const* const e = find(*m.element(1));
    state_.emit(reply{etf::term(*m.element(2)), e != nullptr ? make(e->pid) : make(am("undefined"))});
    return;
  }
  state_.complain("an unexpected message", m);
}

void core::call(etf::view from, etf::view request) {
  auto const pair = from.tuple<2>();
  auto const caller = pair ? (*pair)[0].as_pid() : std::nullopt;
  if (!caller) return state_.complain("a call of another shape", from);
  if (auto said = answer(*caller, request))
    return recall_.answer(*caller, {etf::term(from), std::move(*said)});
  state_.complain("an unexpected call", request);
}

std::optional<etf::term> core::register_call(etf::pid const& caller, etf::view request) {
  auto const arity = *request.arity();
  auto const pid = request.element(2)->as_pid();
  if (!pid) return std::nullopt;
  entry e{.name = etf::term(*request.element(1)), .pid = *pid, .method = etf::term(*request.element(3))};
  if (arity == 5) {
    if (!request.element(4)->is_atom()) return std::nullopt;
    e.registrar_node = etf::atom(*request.element(4)->atom_text());
  }
  e.stamp = registrar_.next_stamp();
  recall_.before_write(caller, *e.name, &e.pid);
  state_.insert(std::move(e), {.caller = &caller});
  return make(am("yes"));
}

std::optional<etf::term> core::answer(etf::pid const& caller, etf::view request) {
  auto const nodes = [](auto const& all, auto const& name) {
    etf::builder b;
    b.list(all.size());
    for (auto const& n : all) b.atom(name(n));
    b.nil();
    return b.take();
  };
  if (request.is_atom("get_known")) return nodes(state_.nodes.known(), [](auto const& n) { return n.first; });
  if (request.is_atom("get_synced")) return nodes(state_.nodes.synced(), [](auto const& n) { return n; });
  if (request.is_atom("get_protocol_version")) return make(protocol_version);
  if (request.is_atom("get_names_ext")) {
    std::vector<etf::term> out;
    for (auto const& e : state_.names())
      if (!e.registrar_node.empty()) out.push_back(make(tup(e.name, e.pid, e.registrar_node)));
    return make(out);
  }
  auto const arity = request.arity();
  auto const tag = arity && *arity > 0 ? request.element(0)->atom_text() : std::nullopt;
  if (!tag) return std::nullopt;
  if ((*tag == "set_lock" || *tag == "del_lock") && *arity == 2) {
    auto const id = request.element(1)->tuple<2>();
    if (!id) return std::nullopt;
    if (*tag == "set_lock") {
      bool const is_refused = (*id)[0].is_atom("global") && partitions_.is_reported(caller.node);
      return make(!is_refused && state_.set_lock((*id)[0], (*id)[1], caller));
    }
    state_.del_lock((*id)[0], (*id)[1], caller);
    return make(true);
  }
  if ((*tag == "register" && *arity == 4) || (*tag == "register_ext" && *arity == 5))
    return register_call(caller, request);
  if (*tag == "unregister" && *arity == 2) {
    recall_.before_write(caller, *request.element(1), nullptr);
    state_.erase(*request.element(1));
    return make(am("ok"));
  }
  return std::nullopt;
}

} // namespace remora::global
