// The settings of election, and which of them can be used together.
#include "raft/types.hpp"

#include "base/utf8.hpp"

#include <fmt/format.h>

#include <algorithm>

namespace remora::raft {

namespace {

bool is_node(std::string const& name) {
  auto const at = name.find('@');
  return at != std::string::npos && at > 0 && at + 1 < name.size() && name.size() <= 255;
}

std::optional<wrong_option> find_wrong_time(options const& o) {
  auto const lease = o.lease == base::duration{} ? o.timeout_min * 3 / 5 : o.lease;
  auto const ms = [](base::duration d) { return std::chrono::duration<double, std::milli>(d).count(); };
  if (o.timeout_min < 2 * o.heartbeat)
    return wrong_option{
        "timeout_min",
        fmt::format("the minimum election timeout of {} ms must be at least two heartbeats of {} ms",
                    ms(o.timeout_min), ms(o.heartbeat))};
  if (o.timeout_max < o.timeout_min)
    return wrong_option{"timeout_max", fmt::format("the maximum election timeout of {} ms is below the "
                                                   "minimum of {} ms; raise the maximum or lower the minimum",
                                                   ms(o.timeout_max), ms(o.timeout_min))};
  if (lease > o.timeout_min)
    return wrong_option{
        "lease", fmt::format("the lease of {} ms must not exceed the minimum election timeout of {} ms",
                             ms(lease), ms(o.timeout_min))};
  if (lease < o.heartbeat)
    return wrong_option{"lease", fmt::format("the lease of {} ms must be at least one heartbeat of {} ms",
                                             ms(lease), ms(o.heartbeat))};
  if (o.name_lease < 4 * o.heartbeat)
    return wrong_option{"name_lease",
                        fmt::format("the name lease of {} ms must be at least four heartbeats of {} ms",
                                    ms(o.name_lease), ms(o.heartbeat))};
  return {};
}

} // namespace

bool has_default_name_lease(options const& o) {
  return !o.is_name_lease_given && o.name_lease == options{}.name_lease;
}

base::duration loan_max(options const& o, std::string_view name) {
  if (!has_default_name_lease(o)) return base::duration::max();
  return name.starts_with(shard_prefix) ? shard_loan : o.name_lease;
}

std::vector<base::setting> settings_of(options& o) {
  constexpr double time_max = 3'600;
  constexpr base::setting::range some{0, limits{}.voters_max};
  return {
      {.key = "cluster_size",
       .at = &o.cluster_size,
       .help =
           "Number of nodes that you run; voters are then chosen automatically, and need no state directory",
       .fits = {0, limits{}.observers_max},
       .option = "cluster-size"},
      {.key = "kubernetes_lease",
       .at = &o.kubernetes_lease,
       .help = "Instead of voters: the holder of this Kubernetes Lease leads, [NAMESPACE/]NAME",
       .value = "NAME",
       .option = "kubernetes-lease"},
      {.key = "kubernetes_lease_duration",
       .at = &o.kubernetes_lease_duration,
       .help = "Time without a renewal after which another node takes the Kubernetes Lease",
       .fits = {1, time_max}},
      {.key = "voters",
       .at = &o.voters,
       .help = "Initial voters, NAME@HOST,..; give every node the same list",
       .value = "NODES",
       .option = "voters"},
      {.key = "bootstrap_expect",
       .at = &o.bootstrap_expect,
       .help = "Instead of --voters: the number of initial voters, which are the first to connect",
       .fits = some,
       .option = "bootstrap-expect"},
      {.key = "heartbeat",
       .at = &o.heartbeat,
       .help = "Interval between the leader's heartbeats",
       .fits = {0.001, time_max}},
      {.key = "timeout_min",
       .at = &o.timeout_min,
       .help = "Minimum election timeout",
       .fits = {0.002, time_max}},
      {.key = "timeout_max",
       .at = &o.timeout_max,
       .help = "Maximum election timeout",
       .fits = {0.002, time_max}},
      {.key = "lease",
       .at = &o.lease,
       .help = "Duration of the leader's lease after each heartbeat",
       .fits = {0.001, time_max},
       .zero = "three fifths of the minimum election timeout"},
      {.key = "name_lease",
       .at = &o.name_lease,
       .help = "Duration of the lease on a named election after each heartbeat; unless it is set, a cluster "
               "with entities uses 7 s",
       .fits = {0.004, time_max},
       .is_given = &o.is_name_lease_given},
      {.key = "priority",
       .at = &o.priority,
       .help = "Leadership priority; higher values are preferred",
       .fits = {0, 1'000'000},
       .zero = "never leads"},
      {.key = "observer", .at = &o.observer, .help = "Never vote"},
  };
}

std::optional<wrong_option> find_wrong(options const& o) {
  auto copy = o;
  if (auto const wrong = base::find_wrong(settings_of(copy), base::time_unit::milliseconds)) return wrong;
  if (auto const wrong = find_wrong_time(o)) return wrong;
  limits const l;
  if (o.voters.size() > l.voters_max)
    return wrong_option{"voters", fmt::format("at most {} voters are allowed", l.voters_max)};
  if (!o.voters.empty() && o.bootstrap_expect > 0)
    return wrong_option{"bootstrap_expect", "cannot be combined with voters; remove one of the two"};
  bool const names_voters = !o.voters.empty() || o.bootstrap_expect > 0;
  if (o.cluster_size > 0 && names_voters)
    return wrong_option{"cluster_size", "replaces voters and bootstrap_expect; leave them out"};
  if (has_lease(o) && (names_voters || o.cluster_size > 0))
    return wrong_option{std::string(words_of(o).option),
                        "replaces cluster_size, voters and bootstrap_expect; leave them out"};
  if (!o.postgres_lease.empty() && !o.kubernetes_lease.empty())
    return wrong_option{"postgres_lease", "cannot be combined with kubernetes_lease; remove one of the two"};
  if (o.postgres_lease.size() > l.name_bytes_max || base::has_control(o.postgres_lease))
    return wrong_option{
        "postgres_lease",
        fmt::format("needs a name of at most {} bytes, without control characters", l.name_bytes_max)};
  if (o.kubernetes_lease.empty() && o.kubernetes_lease_duration != options{}.kubernetes_lease_duration)
    return wrong_option{"kubernetes_lease_duration", "has no effect without kubernetes_lease"};
  auto sorted = o.voters;
  std::sort(sorted.begin(), sorted.end());
  for (auto const& name : sorted)
    if (!is_node(name))
      return wrong_option{"voters", fmt::format("`{}` is not a valid node name; use NAME@HOST", name)};
  auto const twice = std::adjacent_find(sorted.begin(), sorted.end());
  if (twice != sorted.end()) return wrong_option{"voters", fmt::format("`{}` is listed twice", *twice)};
  return {};
}

} // namespace remora::raft
