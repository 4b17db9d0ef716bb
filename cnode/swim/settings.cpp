// The settings of membership, and which of them can be used together.
#include "swim/types.hpp"

#include <array>

namespace remora::swim {

namespace {
using namespace std::chrono_literals;
constexpr std::array<std::string_view, 4> expellings{"never", "dead", "blocking", "follow"};
} // namespace

std::vector<base::setting> settings_of(options& o) {
  return {
      {.key = "interval", .at = &o.interval, .help = "Interval between probes", .fits = {0.02, 3'600}},
      {.key = "probe_timeout",
       .at = &o.probe_timeout,
       .help = "Timeout for a direct probe",
       .fits = {0.001, 2'880},
       .zero = "two fifths of the interval"},
      {.key = "indirect_probes",
       .at = &o.indirect_probes,
       .help = "Number of members that probe an unresponsive one on this node's behalf",
       .fits = {0, 16}},
      {.key = "suspicion_min",
       .at = &o.suspicion_min,
       .help = "Minimum time that a suspect member has to refute the suspicion",
       .fits = {0, 86'400},
       .zero = "derived from the interval and the cluster size"},
      {.key = "suspicion_max_factor",
       .at = &o.suspicion_max_factor,
       .help = "Multiplier of that time while only one member suspects it",
       .fits = {1, 100}},
      {.key = "sync_interval",
       .at = &o.sync_interval,
       .help = "Interval between full state exchanges with another member",
       .fits = {1, 86'400}},
      {.key = "expel",
       .at = base::enumerator_at(o.expel),
       .help =
           "Which dead members are disconnected; blocking takes those that a new node waits for, and follow "
           "only those that another node expels",
       .words = expellings},
  };
}

options effective(options o) {
  if (o.interval == options{}.interval && o.probe_timeout > o.interval * 4 / 5) o.interval = 1s;
  return o;
}

std::optional<wrong_option> find_wrong(options const& o) {
  auto copy = o;
  if (auto const wrong = base::find_wrong(settings_of(copy), base::time_unit::milliseconds)) return wrong;
  if (o.probe_timeout > effective(o).interval * 4 / 5)
    return wrong_option{"probe_timeout", "must not be longer than four fifths of the interval"};
  return std::nullopt;
}

} // namespace remora::swim
