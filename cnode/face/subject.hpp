// What is looked at: the node, its services, and what only the system knows of the process. Whoever shows something of a
// node (metrics, the report, the page) reads it from here, and changes nothing.
#pragma once

#include "face/chronicle.hpp"
#include "face/pool_figures.hpp"
#include "hosts/hosts.hpp"
#include "node/core.hpp"
#include "otp/otp.hpp"

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>

namespace remora::face {

struct process_usage {
  double cpu_seconds = 0;
  std::uint64_t resident_bytes = 0;
  std::uint64_t virtual_bytes = 0;
  std::uint64_t descriptors = 0; // open now
  std::uint64_t descriptors_max = 0;
};

// By whoever has a system to ask (io/).
struct outside {
  std::function<process_usage()> usage;
  std::function<std::int64_t()> unix_ms;
  // Of a connection, as the kernel measures it; none: it is gone.
  std::function<std::optional<base::duration>(node::connection_id)> round_trip;
  std::function<std::uint16_t()> port;                 // that the node listens on; 0: it does not
  std::function<std::optional<pool_figures>()> pool{}; // There is none before the first job.
};

struct subject {
  node::core& node;
  hosts::all hosts; // shared with the node's own
  otp::about program;
  std::shared_ptr<chronicle> events = std::make_shared<chronicle>();
  face::outside system;

  bool reaches(std::string const& peer) const {
    return node.name() == std::string_view(peer) || node.connected(peer) || hosts.gateway.vm_sees(peer);
  }
  // A hidden peer becomes a member by saying that it is a remora node. Only this node's VM need not.
  bool is_remora(node::peer_figures const& peer) const {
    return peer.remora || (peer.hidden && node.is_member(peer.name) && peer.name != hosts.gateway.vm());
  }
};

} // namespace remora::face
