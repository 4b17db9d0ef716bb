// The way of a hidden companion into the cluster: the process remora_gateway of its VM (architecture.md, "Hidden companions").
//
// The gateway reports the VM's connections, and acts for this node wherever a member of the cluster is needed. This class
// keeps that view and lists the other remora nodes for the dialler. On a visible node it is never active, and has an empty view.
// Discovery treats a VM as reached when its companion is.
#pragma once

#include "discovery/types.hpp"
#include "global/hidden_mesh.hpp"
#include "node/core.hpp"

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace remora::hosts {

// How a mesh asks the dialler for a link.
using mesh_dialler = std::function<void(discovery::mesh_needs)>;

class gateway {
public:
  struct change {
    enum class what : std::uint8_t {
      attached,
      detached,
      vm_sees,      // `node` is a visible peer of the VM now, or what is known of it has changed.
      vm_lost,      // It is no longer, for `reason`.
      companion_up, // The companion of the VM `node` is connected to this node.
      companion_down,
    };
    what kind;
    std::string node{};
    std::string reason{};
  };

  explicit gateway(node::core& node);
  void set_dialler(mesh_dialler dialler) const;
  void list_links() const; // A new dialler is told all that the mesh needs.
  void dial_failed(std::string const& peer) const;

  // What the VM's gateway reports. An attach replaces all that the previous one has reported.
  void attach(etf::pid const& who, global::hidden_mesh::vm_peers const& peers);
  bool is_attached(etf::pid const& who) const;
  void report_peer(std::string const& node, global::hidden_mesh::vm_peer const& peer);
  void report_loss(std::string const& node, std::string const& reason);

  // Whether the VM's `global` has yet to finish its first joins.
  void set_vm_joining(bool is_joining) const;
  bool is_vm_joining() const;
  void before_vm_joins(std::function<void()> told) const;

  // What other remora nodes say of themselves.
  void hear_member(std::string const& peer);
  void hear_companion(std::string const& peer, std::string const& vm);

  bool active() const;   // A gateway has attached since this node started.
  bool attached() const; // One is attached now.
  std::string const& vm() const;
  global::hidden_mesh::vm_peers const& vm_peers() const;
  bool vm_sees(std::string_view node) const { return vm_peers().contains(node); }
  // It is a VM, which this node reaches only through its own.
  bool is_behind_vm(std::string_view node) const;
  // It is a VM with a companion, to which this node needs no connection of its own.
  bool has_companion(std::string_view node) const;
  std::optional<std::string> companion_of(std::string_view vm) const; // Only one that is connected.
  // The nodes of the cluster that this node reaches, directly or through its VM. They are sorted.
  std::vector<std::string> cluster_nodes() const;
  std::vector<std::string> awaited() const; // Remora nodes whose first connection is still being made.
  // A failed dial of it is no news: it is a guess at a companion's name, or missing() reports it if it lasts.
  bool looks_for(std::string_view node) const;
  std::vector<std::string> missing() const; // Remora nodes that cannot be reached.

  bool send(etf::view request) const; // False: no gateway is attached.
  // As node::self::reach, but a VM with a companion is reached when that companion is.
  node::task<base::result<void, node::no_connection>> reach(node::self me, std::string peer) const;
  // A VM has no business with the hidden companion of another one.
  bool is_hidden_companion(std::string_view peer) const;
  // As node::self::rpc, but a VM behind this node's own is called through it.
  node::task<node::call_result> rpc(node::self me, etf::atom peer, std::string module, std::string function,
                                    etf::term arguments, base::duration timeout) const;

  void observe(std::function<void(change const&)> told) const;

private:
  struct shared;
  std::shared_ptr<shared> all_;
};

} // namespace remora::hosts
