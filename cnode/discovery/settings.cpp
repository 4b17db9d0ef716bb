// The settings of discovery, and which of them can be used together; those of its sources are in sources.cpp. The command
// line, the TOML file and the application come here with what they were given, so that all three refuse the same.
#include "discovery/types.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <array>

namespace remora::discovery {

namespace {

constexpr std::array<std::string_view, 3> sides{"companion", "app", "both"};

using namespace std::chrono_literals;
using wrong = std::optional<wrong_option>;

auto whole_ms(base::duration d) { return std::chrono::duration_cast<std::chrono::milliseconds>(d).count(); }

wrong check_time(char const* key, base::duration value, base::duration from, base::duration to) {
  if (value >= from && value <= to) return {};
  return wrong_option{
      key, fmt::format("{} ms is not between {} and {}", whole_ms(value), whole_ms(from), whole_ms(to))};
}

wrong check_sources(options const& o) {
  if (o.sources.size() > o.limit.sources_max)
    return wrong_option{"sources", fmt::format("{} sources are given; at most {} are allowed",
                                               o.sources.size(), o.limit.sources_max)};
  for (auto const& s : o.sources)
    if (auto w = find_wrong(s, o.limit)) return w;
  for (auto at = o.sources.begin(); at != o.sources.end(); ++at)
    if (std::find(at + 1, o.sources.end(), *at) != o.sources.end())
      return wrong_option{"sources", fmt::format("{} is listed twice", describe(*at))};
  return {};
}

} // namespace

std::string_view name_of(side s) { return sides.at(static_cast<std::size_t>(s)); }

std::vector<base::setting> settings_of(options& o) {
  return {
      {.key = "poll_interval",
       .at = &o.poll_interval,
       .help = "Interval between polls of the sources",
       .fits = {0.1, 86'400},
       .zero = "only on request",
       .option = "discover-poll"},
      {.key = "poll_jitter",
       .at = &o.poll_jitter,
       .help = "Random variation of the poll interval, as a fraction",
       .fits = {0, 0.9}},
      {.key = "grace",
       .at = &o.grace,
       .help = "Number of complete answers that must omit a node before it is disconnected",
       .fits = {1, 1'000}},
      {.key = "keep_missing_nodes",
       .at = &o.keep_missing_nodes,
       .help = "Never disconnect a node that is no longer listed",
       .option = "discover-keep-missing"},
      {.key = "allow",
       .at = &o.allow,
       .help = "Connect only to nodes that match this pattern, with * and ? as wildcards; may be repeated",
       .value = "PATTERN"},
      {.key = "side",
       .at = base::enumerator_at(o.who),
       .help = "What connects to discovered nodes: this node, the application's VM, or both",
       .words = sides},
      {.key = "dial_limit",
       .at = &o.dial_limit,
       .help = "Maximum concurrent connection attempts, lowered while handshakes are slow; one that is "
               "pending for half a second no longer counts",
       .fits = {1, 10'000}},
      {.key = "dial_timeout",
       .at = &o.dial_timeout,
       .help = "Timeout for each connection attempt",
       .fits = {0.1, 120}},
      {.key = "backoff_min",
       .at = &o.backoff_min,
       .help = "Maximum backoff after the first failed attempt; it doubles after each further one",
       .fits = {0.001, 3'600}},
      {.key = "backoff_max",
       .at = &o.backoff_max,
       .help = "Upper limit of the backoff",
       .fits = {0.001, 3'600}},
      {.key = "ask_timeout",
       .at = &o.ask_timeout,
       .help = "Timeout for each query of a source",
       .fits = {0.01, 120}},
  };
}

std::optional<wrong_option> find_wrong(options const& o) {
  if (auto w = check_sources(o)) return w;
  if (o.allow.size() > o.limit.patterns_max)
    return wrong_option{
        "allow", fmt::format("{} patterns, at most {} are allowed", o.allow.size(), o.limit.patterns_max)};
  for (auto const& pattern : o.allow)
    if (pattern.empty() || pattern.size() > 255)
      return wrong_option{
          "allow", fmt::format("`{}` is not a valid pattern of node names: 1 to 255 characters", pattern)};
  auto copy = o;
  if (auto const w = base::find_wrong(settings_of(copy), base::time_unit::milliseconds)) return w;
  if (o.backoff_max < o.backoff_min)
    return wrong_option{"backoff_max", fmt::format("the maximum backoff of {} ms is below the minimum of {} "
                                                   "ms; raise the maximum or lower the minimum",
                                                   whole_ms(o.backoff_max), whole_ms(o.backoff_min))};
  for (auto const& w :
       {check_time("fast_time", o.fast_time, 0ms, 1h), check_time("fast_max", o.fast_max, 1ms, 1h),
        check_time("announce_interval", o.announce_interval, 50ms, 60s)})
    if (w) return w;
  return {};
}

} // namespace remora::discovery
