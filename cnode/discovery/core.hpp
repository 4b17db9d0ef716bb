// Discovery: reconciles what sources list with what is connected. Pure: answers, links that come and go, and
// requests go in; questions, attempts and news come out; the core says when it wants to be woken.
//
//   core d(identity{"remora_a@h", boot_id}, options, openssl_signer(), seed);
//   d.handle(link_up{..}, now, out)                       for each peer that is connected already
//   d.handle(app_here{"a@h"}, now, out)                   if there is one, and link_up for its peers
//   d.handle(start{wall}, now, out)                       carry out `out`
//   d.handle(tick{wall}, now, out)                        at d.next_deadline()
//   d.handle(answered{..} | link_up{..} | .., now, out)   as they come
//
// What it promises (test/sim/discovery.hpp checks each of these):
//
//  - A round asks all sources at once: at the start, after each poll_interval (with jitter), and on a refresh. The
//    nodes of a source are dialled as soon as that source has answered, however slow another one is. The same holds
//    for each epmd of one source.
//  - An answer that is empty, partial or an error can only add nodes. After `grace` complete answers without a node,
//    the source has dropped that node. (A multicast group never gives a complete answer: a member that falls silent
//    is not dialled any more, and is not disconnected.)
//  - A node is disconnected only when no source lists it, at least one source has dropped it, and discovery made the
//    link before that source was last asked. The application's own VM is never disconnected; with keep_missing_nodes no
//    node is.
//  - A listed node whose connection is lost is dialled at once, and then with growing pauses. A refresh and a new
//    node do not wait for such a pause; a poll does.
//  - A round ends when its attempts have ended, after dial_timeout at the latest. A refresh joins a round that is still
//    asking, and otherwise gets the next round. Every request is answered.
//  - pause stops questions and attempts until resume; shutdown stops them until the next start. Links stay.
//    Only the links that a mesh needs are still dialled then.
//
// Where to look: lookup (what sources ask, and what answers say), asking (the questions of one source), nodes (which
// source lists which node), dialler (which link is made when), gossip (the multicast group), core.cpp (rounds,
// requests).
#pragma once

#include "base/time.hpp"
#include "discovery/seal.hpp"
#include "discovery/types.hpp"

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>

namespace remora::discovery {

struct identity {
  std::string node;          // this node's name
  std::uint64_t boot_id = 0; // of this start of the program, drawn by the operating system
};

class core {
public:
  core(identity self, options o, signer crypto, std::uint64_t seed); // the options are right: find_wrong
  core(core const&) = delete;
  core& operator=(core const&) = delete;
  ~core();

  void handle(event const& e, base::time_point now, effects& out);
  std::optional<base::time_point> next_deadline() const;

  discovery::status status() const;
  discovery::roster roster() const;
  std::vector<awaited_answer> awaited() const;
  bool running() const;            // It is started and not paused.
  bool is_behind() const;          // Handshakes are slow, and links still wait for their first attempt.
  std::size_t known_count() const; // nodes of which anything is kept

private:
  class machine;
  std::unique_ptr<machine> machine_;
};

} // namespace remora::discovery
