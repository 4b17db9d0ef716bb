// What a C program expects of its connections: they last while idle, it hears of their end, and what it has sent arrives.
// All of this runs on the node's thread.
#pragma once

#include "c_api/waiting.hpp"
#include "node/core.hpp"

#include <optional>
#include <set>
#include <string>

namespace remora::c_api {

node::peer_figures figures_of(node::core const& node, etf::atom const& name); // Empty if it is not connected.

// Returns why there is no connection, or nothing if there is one. Throws timed_out.
node::task<std::optional<node::no_connection>> connect_until(node::self me, etf::atom peer, deadline until);

class peers {
public:
  void start(node::core& node, etf::pid program);

  // The program gets {nodedown, Peer}: once for a single peer, or for every connection that ends.
  void monitor(node::self me, etf::atom const& peer, bool on);
  void monitor_all(bool on) { monitors_all_ = on; }

  void note_sent(etf::atom const& peer) { unflushed_.insert(peer); }
  // Waits until the peer has read what was sent to it, is lost, or has read nothing for the tick time.
  node::task<> flush(node::self me, etf::atom peer);
  node::task<> flush_all(node::self me);

private:
  void report_down(node::core& node, etf::atom const& peer) const;

  etf::pid program_;
  std::set<etf::atom> monitored_;
  bool monitors_all_ = false;
  std::set<etf::atom> unflushed_;
  std::multiset<etf::atom> flushing_;
};

} // namespace remora::c_api
