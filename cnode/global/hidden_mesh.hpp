// Decides which connections a hidden companion needs. OTP introduces visible nodes to each other, but nobody introduces a hidden
// one, so it follows its VM: for each node that the VM is connected to, it connects to the remora node that stands for it.
//
// It keeps the wanted connections, and reports those that are missing. discovery/dialler.hpp makes them.
#pragma once

#include "base/time.hpp"

#include <cstdint>
#include <functional>
#include <map>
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

  void vm_sees(std::string const& node, vm_peer peer);
  void vm_lost(std::string const& node);
  void connected(std::string const& node);
  void disconnected(std::string const& node) { connected_.erase(node); }
  void dial_failed(std::string const& node, base::time_point now);

  vm_peers const& peers() const { return peers_; }
  bool wants(std::string_view node) const { return wanted_.contains(node); }
  std::vector<std::string> untried() const; // The first attempt has not ended yet.
  // They have been out of reach for longer than a restart takes.
  std::vector<std::string> missing(base::time_point now) const;

private:
  std::string own_name_;
  vm_peers peers_;
  std::multiset<std::string, std::less<>> wanted_;
  std::set<std::string> connected_;
  std::map<std::string, base::time_point>
      failed_; // The first failure of each wanted node that is not connected.
};

} // namespace remora::global
