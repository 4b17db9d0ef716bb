#include "face/readiness.hpp"

#include "face/verdict.hpp"

namespace remora::face {

std::vector<std::string> why_not_ready(subject const& s, std::size_t quorum_of) {
  std::vector<std::string> out;
  for (auto& one : find_problems(s, quorum_of))
    if (one.blocks_readiness()) out.push_back(std::move(one.text));
  return out;
}

} // namespace remora::face
