// The report of a node, and the views of a cluster, as text for people.
#pragma once

#include "etf/term.hpp"
#include "face/sheet.hpp"

namespace remora::face {

// `before`: an earlier report of the same node, by which traffic is shown as a rate; or nothing.
sheet show_report(etf::view report, etf::view before = {});
sheet show_views(etf::view views);
std::string describe_shards(etf::view kind); // The argument is an item of a report's `entities`.

} // namespace remora::face
