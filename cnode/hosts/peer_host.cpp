#include "hosts/peer_host.hpp"

#include "etf/builder.hpp"
#include "etf/reader.hpp"

#include <utility>

namespace remora::hosts {

void peer_host::need_peers() {
  if (has_process()) return;
  node().observe_peers([all = weak_from_this(), this](node::effect const& e) {
    if (auto const us = all.lock()) on_peer(e);
  });
  node().observe_members([all = weak_from_this(), this](std::string const& peer) {
    if (auto const us = all.lock(); us && wants_peers()) later([this, peer] { peer_came(peer); });
  });
  need_process();
}

void peer_host::send_peer(std::string const& node, std::string const& bytes) {
  if (running()) send_other(node, etf::make(etf::tup(etf::am(tag_), self().pid(), bytes)));
}

void peer_host::send_other(std::string const& node, etf::term const& message) {
  if (running() && this->node().connected(node)) self().send(node::destination(name_, node), message, false);
}

// One monitor for each peer, however often it is looked.
void peer_host::look_for(std::string const& node) {
  if (!running() || !this->node().connected(node)) return;
  if (auto const before = looked_for_.find(node); before != looked_for_.end())
    self().demonitor(before->second);
  looked_for_.insert_or_assign(node, self().monitor({name_, node}));
}

// {'DOWN', Ref, process, {Name, Node}, Reason}. Others can say such a thing, too, but not with this reference.
bool peer_host::is_looked_for(etf::view message) {
  auto const down = message.tuple<5>();
  auto const whom = down && (*down)[0].is_atom("DOWN") ? (*down)[3].tuple<2>() : std::nullopt;
  auto const peer = whom ? (*whom)[1].atom_text() : std::nullopt;
  auto const found = peer ? looked_for_.find(*peer) : looked_for_.end();
  if (found == looked_for_.end() || (*down)[1].as_reference() != found->second) return false;
  auto const name = found->first;
  looked_for_.erase(found);
  if ((*down)[4].is_atom("noproc")) peer_has_none(name);
  return true;
}

void peer_host::hear(etf::term const& message) {
  auto const three = message->tuple<3>();
  if (!three || !(*three)[0].is_atom(tag_)) {
    if (!is_looked_for(*message)) hear_other(message);
    return;
  }
  auto const from = (*three)[1].as_pid();
  auto const bytes = (*three)[2].binary();
  // The sender is the node at the other end of the connection. A pid of another node is not a mistake but an attempt to
  // speak for that node.
  if (wants_peers() && from && from->node == self().speaker() && bytes)
    peer_said(std::string(from->node.text()), std::string(base::as_text(*bytes)));
}

void peer_host::on_peer(node::effect const& e) {
  if (!wants_peers()) return;
  if (auto const* const down = std::get_if<node::peer_down>(&e))
    later([this, peer = down->node, why = down->word.empty() ? down->reason : down->word] {
      peer_went(peer, why);
    });
}

} // namespace remora::hosts
