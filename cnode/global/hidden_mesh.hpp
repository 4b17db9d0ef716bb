// Decides which connections a hidden companion needs. OTP introduces visible nodes to each other, but nobody introduces a hidden
// one, so it follows its VM: for each node that the VM is connected to, it connects to the remora node that stands for it.
//
// The core compares the wanted connections with the actual ones after every change, and redials with exponential backoff.
#pragma once

#include "base/time.hpp"

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

namespace remora::global {

class hidden_mesh {
public:
  // A visible node that the VM is connected to.
  struct vm_peer {
    std::uint32_t creation = 0;
    // The hidden companion of that node, or the node itself if it is native. It is empty for any other VM.
    std::string remora{};
    friend bool operator==(vm_peer const&, vm_peer const&) = default;
  };
  using vm_peers = std::map<std::string, vm_peer, std::less<>>;

  explicit hidden_mesh(std::string own_name) : own_name_(std::move(own_name)) {}

  // Both ends usually learn of each other at once, so the greater name lets the other one dial unless `at_once` is set.
  void vm_sees(std::string const& node, vm_peer peer, base::time_point now, bool at_once);
  void vm_lost(std::string const& node);
  void connected(std::string const& node);
  void disconnected(std::string const& node, base::time_point now);
  void dial_failed(std::string const& node, base::time_point now);

  // Each dial ends with connected() or dial_failed().
  std::vector<std::string> take_due_dials(base::time_point now);
  std::optional<base::time_point> next_deadline() const;

  vm_peers const& peers() const { return peers_; }
  bool wants(std::string_view node) const { return wanted_.contains(node); }
  std::vector<std::string> untried() const; // The first attempt has not ended yet.
  std::vector<std::string> missing() const; // Several attempts in a row have failed.

private:
  struct attempt {
    std::optional<base::time_point> due; // None while it is in flight.
    unsigned failures = 0;
  };
  void schedule(std::string const& node, base::time_point now, bool at_once);

  std::string own_name_;
  vm_peers peers_;
  std::multiset<std::string, std::less<>> wanted_;
  std::set<std::string> connected_;
  std::map<std::string, attempt> attempts_; // Of the nodes that are wanted and not connected.
};

} // namespace remora::global
