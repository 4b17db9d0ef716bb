// Tells the other members the condition of this node and its VM, and keeps theirs (swim/absences.hpp). It
// needs no membership. The reports are casts of {condition, Node, Condition} to the control API.
#pragma once

#include "hosts/application.hpp"
#include "hosts/gateway.hpp"
#include "node/core.hpp"
#include "swim/absences.hpp"
#include "swim/types.hpp"

#include <cstddef>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace remora::hosts {

class absences {
public:
  absences() = default;
  absences(node::core& node, application app, gateway const& way);

  // `ask` has the node's epmd asked, and calls is_not_registered() if that does not know the node.
  void set_epmd(std::function<void(std::string const& node)> ask) const;
  void is_not_registered(std::string const& node) const;

  // A member reports on itself, and a companion on its VM too. This node's own VM passes on what VMs say of their end.
  void hear(std::string const& speaker, std::string const& node, swim::condition is) const;

  // Membership can find the VM silent before its beats are overdue, which takes a whole name lease.
  void hear_membership(swim::member_changed const& change, bool are_beats_overdue) const;

  // The end of a VM that has not promised a report says nothing.
  void expect_report(bool is_promised) const;
  // The VM holds this node's standard input. Otherwise epmd has to confirm its end.
  void rely_on_lifeline() const;
  void lifeline_ended() const;                 // That is a crash, unless the VM has reported a stop.
  void announce_end(swim::condition is) const; // This node closes its connections next.

  std::optional<swim::absence> find(std::string_view node) const;
  std::vector<swim::absence> all() const;
  std::optional<base::time_point> reached_at(std::string_view node) const;
  std::optional<base::time_point> lost_at(std::string_view node) const;

private:
  struct shared;
  std::shared_ptr<shared> all_;
};

// The log, the problems and the dashboard all use this sentence. `nodes` names `count` nodes.
std::string describe_condition(std::string_view nodes, swim::condition is, std::size_t count = 1);
std::string describe_absence(swim::absence const& one);

} // namespace remora::hosts
