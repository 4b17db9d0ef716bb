// What the answers of one source prove about the nodes that run. Automatic voters form a cluster on it (roster, in types.hpp).
//
// An answer can be complete in form and still leave out running nodes: a file is empty while it is rewritten, and an epmd that
// has restarted knows no node until each has registered again.
#pragma once

#include "base/time.hpp"
#include "discovery/sources.hpp"
#include "discovery/types.hpp"

#include <cstddef>
#include <map>
#include <optional>
#include <string>
#include <vector>

namespace remora::discovery {

bool asks_epmd(source const& s);

class source_evidence {
public:
  // `nodes` are in any state, ready or not.
  void record(source const& from, std::vector<std::string> nodes, bool is_complete, std::size_t nodes_max,
              base::time_point now);
  void add_to(roster& out, std::string const& label) const;

private:
  void remember_missing(std::vector<std::string> const& nodes, std::size_t nodes_max, base::time_point now);

  std::vector<std::string> listed_;
  bool is_empty_ = false;
  // The rest is for sources that ask epmd.
  std::map<std::string, base::time_point> missing_since_;
  std::optional<base::time_point> complete_since_;
  std::optional<base::time_point> confirm_at_;
};

} // namespace remora::discovery
