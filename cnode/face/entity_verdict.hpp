// Judges what a VM has reported about one kind of entities. door/shards.cpp has the form of that report.
#pragma once

#include "face/verdict.hpp"

#include <string>
#include <string_view>
#include <vector>

namespace remora::face {

std::vector<problem> judge_entities(std::string const& kind, etf::view troubles);

// The argument is one of the report's `keys`. The result is empty if the key is fine at the moment.
std::string_view trouble_of_key(etf::view key);

} // namespace remora::face
