// Whether a peer may go on with its handshake: by the names in its certificate, by the VM's allow list, and under TLS by
// the verdict of the certificate guard. The cookie is checked afterwards, for everybody.
#include "node/core.hpp"

#include "dist/digest.hpp"

#include <algorithm>
#include <iterator>
#include <utility>

namespace remora::node {

void core::set_admission(node::admission rules) {
  admission_ = std::move(rules);
  admission_.allowed.insert(allowed_by_call_.begin(), allowed_by_call_.end());
}

bool core::allow(std::vector<std::string> const& nodes) {
  auto all = allowed_by_call_;
  std::set<std::string> seen(all.begin(), all.end());
  for (auto const& node : nodes)
    if (seen.insert(node).second) all.push_back(node);
  if (all.size() > options_.limits.peers_max) return false;
  allowed_by_call_ = std::move(all);
  admission_.allowed.merge(seen);
  return true;
}

// OTP lists them in the order in which they were added.
std::vector<std::string> core::allowed() const {
  auto of_vm = admission_.allowed;
  for (auto const& node : allowed_by_call_) of_vm.erase(node);
  auto all = allowed_by_call_;
  std::ranges::copy(of_vm, std::back_inserter(all));
  return all;
}

void core::on_named(connection_id id, dist::handshake::named const& n) {
  auto& c = *find_connection(id);
  c.peer = etf::atom(n.name);
  c.command = !n.pass.empty() && !owner_token_.empty() &&
              dist::digests_equal(base::as_bytes(n.pass), base::as_bytes(command_pass(owner_token_, n.name)));
  // The owner can read the node's keys anyway, and its probes have to work while the VM hangs.
  if (c.command) return answer_name(c, n);
  if (!dist::proves(c.proved, n.name))
    return turn_away(c, "not_proved", dist::why_not_proved(*c.proved, n.name));
  if (!admission_.allows(n.name) && !is_owner(c.peer))
    return turn_away(c, "not_allowed", "net_kernel:allow/1 does not list it");
  c.named = n;
  seek_verdict(c);
}

// A node that was dialled by its port names itself in its challenge, before this node has proved anything.
std::string core::why_answerer_is_refused(carrier const& c, std::string const& name) const {
  if (c.by_port && (name == name_.text() || !admission_.allows(name)))
    return name + " answered, which is not allowed";
  return c.check_name ? c.check_name(name) : std::string();
}

void core::seek_verdict(carrier& c) {
  auto const id = c.id;
  c.awaits_verdict = true;
  if (!options_.over_tls || !certificate_guard_) return give_verdict(id, std::nullopt);
  c.applicant.node = c.peer.text();
  c.applicant.address = c.address;
  c.applicant.incoming = c.incoming;
  certificate_guard_(id);
  // Otherwise a peer that was dialled could advance the handshake by answering what it was not asked yet.
  if (awaiting_verdict(id) != nullptr) c.wire->pause();
}

applicant const* core::awaiting_verdict(connection_id id) {
  auto const* const c = find_connection(id);
  return c != nullptr && !c->closing && c->awaits_verdict ? &c->applicant : nullptr;
}

void core::give_verdict(connection_id id, std::optional<std::string> const& refusal) {
  if (awaiting_verdict(id) == nullptr) return;
  auto& c = *find_connection(id);
  c.awaits_verdict = false;
  c.applicant = {};
  constexpr char const* refused = "the application's VM refuses its certificate";
  if (refusal && c.incoming) return turn_away(c, refused, *refusal);
  if (refusal) return on_closed(id, refused, *refusal, false, "tls");
  if (c.wire->paused()) {
    c.wire->resume(now_);
    effects_.emplace_back(resume_reading{id});
  }
  mark_writable(c);
  if (auto const named = std::exchange(c.named, std::nullopt)) answer_name(c, *named);
}

void core::turn_away(carrier& c, std::string reason, std::string detail) {
  c.wire->decide(dist::status::not_allowed, now_);
  mark_writable(c);
  refuse(c.id, std::move(reason), std::move(detail));
}

} // namespace remora::node
