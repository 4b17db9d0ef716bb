// A node that is about to go gives away what it has before it does. It leads no more, and wins nothing new; whoever holds a
// named election here is asked to give it back, and after half of the time it is taken. Its lease then ends in time
// for the drain, unless that is shorter than one name_lease. Others see `draining` in its metadata,
// and the node waits for the calls that were under way through it when they had heard. Connections, names and groups stay until
// it leaves, which is the caller's next step; or it stays after all.
//
//   drainer.begin(10s, [](std::vector<std::string> const& left) { .. });
#pragma once

#include "base/time.hpp"
#include "hosts/election.hpp"
#include "hosts/membership.hpp"
#include "node/core.hpp"

#include <cstddef>
#include <functional>
#include <memory>
#include <string>
#include <vector>

namespace remora::hosts {

// Calls that are under way, each of which keeps what begin() has given it. A VM goes on asking until it is stopped, so a
// drain waits for those from before turn() only.
class open_calls {
public:
  using token = std::shared_ptr<void const>;
  token begin() const { return latest_; }
  void turn();
  std::size_t from_before() const;

private:
  static token fresh() { return std::make_shared<char>(); }
  token latest_ = fresh();
  std::vector<token> before_{};
};

class drainer {
public:
  static constexpr std::size_t waiting_max = 64; // callers of begin()

  drainer(node::core& node, hosts::membership m, hosts::election e);
  // What is left when the time is over, sentences; none: all is given away, and nothing is under way.
  using done = std::function<void(std::vector<std::string> const& left)>;
  void begin(base::duration within, done told);
  void stay(); // whoever waits is told that it stays
  bool draining() const;
  std::optional<base::time_point> draining_since() const;
  std::shared_ptr<open_calls> calls() const; // it waits for them

private:
  struct shared;
  std::shared_ptr<shared> all_;
};

} // namespace remora::hosts
