// What nodes disagree about: who is connected with whom, and the settings, versions and clocks that all of them should have
// alike. Made of the views that face/views collects.
#pragma once

#include "etf/term.hpp"

#include <cstdint>
#include <string>
#include <vector>

namespace remora::face {

struct difference {
  std::string about; // links, version, net_ticktime, ..
  std::string text;  // who has what
  std::string todo;
  bool is_fault = true; // False for what differs in a rolling deploy: versions and cluster_size.
};

enum class sight : std::uint8_t { itself, sees, misses, silent };

// Rows see columns; both are the nodes in the order of `names`.
struct matrix {
  std::vector<std::string> names;
  std::vector<std::vector<sight>> rows;
};

matrix who_sees_whom(etf::view views);
std::vector<difference> compare(etf::view views);

// The problems that the nodes report of themselves (face/verdict.hpp). `about` names the nodes that report the same one.
std::vector<difference> reported_problems(etf::view views);

} // namespace remora::face
