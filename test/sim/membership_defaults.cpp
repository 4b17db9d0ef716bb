#include "sim/membership_defaults.hpp"

#include "sim/membership_net.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <functional>

namespace remora::sim {

using namespace std::chrono_literals;

namespace {

constexpr base::duration baseline_interval = 1s; // The default of release 0.2.
constexpr std::array<std::uint32_t, 4> host_counts{2, 3, 5, 16};

// Companion i has the index i, and its VM the index i + hosts.
class default_cluster {
public:
  default_cluster(std::uint32_t hosts, bool mixed, std::uint64_t seed) : net_(seed), hosts_(hosts) {
    net_.sky.retransmits = true;
    for (std::uint32_t i = 0; i < hosts; ++i) {
      swim::options options;
      if (mixed && i % 2 == 1) options.interval = baseline_interval;
      net_.of(net_.add(fmt::format("n{}_remora@h", i), options)).app = fmt::format("n{}@h", i);
    }
    for (std::uint32_t i = 0; i < hosts; ++i) net_.add_vm(fmt::format("n{}@h", i));
    for (std::uint32_t i = 0; i < hosts; ++i) net_.start(i, false);
    for (std::uint32_t i = 0; i < hosts; ++i)
      for (auto other = i + 1; other < 2 * hosts; ++other) net_.connect(i, other);
    net_.pass(15s + net_.between(0s, 1s));
  }

  membership_net& net() { return net_; }

  // Until every other companion holds that node dead.
  base::duration time_to_detect(std::uint32_t node) {
    auto const start = net_.now();
    auto const is_known = [&] {
      for (std::uint32_t i = 0; i < hosts_; ++i)
        if (!net_.of(i).hung && net_.of(i).core->find(net_.of(node).name)->status != swim::status::dead)
          return false;
      return true;
    };
    while (!is_known() && net_.now() < start + 1min) net_.pass(10ms);
    return net_.now() - start;
  }

  // Until a companion whose peers have all gone silent holds them dead.
  base::duration time_to_find_itself_alone() {
    auto const start = net_.now();
    for (std::uint32_t i = 1; i < hosts_; ++i) net_.of(i).hung = net_.of(i + hosts_).hung = true;
    while (net_.of(0).core->count(swim::status::dead) < std::size_t{2} * (hosts_ - 1) &&
           net_.now() < start + 1min)
      net_.pass(10ms);
    return net_.now() - start;
  }

  std::size_t deaths_within(base::duration time) {
    std::size_t deaths = 0;
    net_.on_news = [&](membership_net::index, swim::news const& news) {
      auto const* const change = std::get_if<swim::member_changed>(&news);
      if (change != nullptr && change->what == swim::change::died) ++deaths;
    };
    net_.pass(time);
    net_.on_news = nullptr;
    return deaths;
  }

private:
  membership_net net_;
  std::uint32_t hosts_;
};

struct hang {
  char const* what;
  bool companion_hangs;
  bool vm_is_watched;
  base::duration limit;
};

std::pair<std::string, bool> measure_hang(hang const& h, unsigned trials, std::uint64_t seed) {
  std::string figures;
  bool kept = true;
  for (auto const hosts : host_counts) {
    base::duration longest{};
    for (unsigned trial = 0; trial < trials; ++trial) {
      default_cluster c(hosts, false, seed + trial);
      auto const host = trial % hosts;
      c.net().of(host).hung = h.companion_hangs;
      c.net().of(host + hosts).hung = true;
      longest = std::max(longest, c.time_to_detect(h.vm_is_watched ? host + hosts : host));
    }
    figures += fmt::format(" {} ms of {},", longest / 1ms, hosts);
    kept = kept && longest <= h.limit;
  }
  return {fmt::format("{} is known to all after at most{} within {} ms", h.what, figures, h.limit / 1ms),
          kept};
}

// Slow answers before the partition stretch all times.
std::pair<std::string, bool> measure_isolation(bool was_slow, unsigned trials, std::uint64_t seed) {
  base::duration const limit = was_slow ? 18s : 15s;
  base::duration longest{};
  for (unsigned trial = 0; trial < trials; ++trial) {
    default_cluster c(5, false, seed + trial);
    if (was_slow) {
      c.net().sky.delay_min = 170ms;
      c.net().sky.delay_max = 180ms;
      c.net().pass(20s);
    }
    longest = std::max(longest, c.time_to_find_itself_alone());
  }
  return {fmt::format("one host of 5{} knows that it is alone after at most {} ms, within {} ms",
                      was_slow ? " on a slow network" : "", longest / 1ms, limit / 1ms),
          longest <= limit};
}

struct hardship {
  char const* what;
  std::function<void(membership_net&)> begin;
};

std::pair<std::string, bool> measure_hardship(hardship const& h, bool mixed, base::duration time,
                                              std::uint64_t seed) {
  std::string figures;
  std::size_t all = 0;
  for (auto const hosts : host_counts) {
    default_cluster c(hosts, mixed, seed);
    h.begin(c.net());
    auto const deaths = c.deaths_within(time * 5 / hosts);
    figures += fmt::format(" {} of {},", deaths, hosts);
    all += deaths;
  }
  return {fmt::format("{}{}:{} no false death", h.what, mixed ? ", old and new defaults" : "", figures),
          all == 0};
}

} // namespace

std::vector<std::pair<std::string, bool>> measure_membership_defaults(bool is_short, std::uint64_t seed) {
  std::array const hangs{hang{"a hung host's companion", true, false, 1500ms},
                         hang{"a hung host's VM", true, true, 1500ms}, hang{"a hung VM", false, true, 3s}};
  std::array const hardships{
      hardship{"20 % loss", [](membership_net& net) { net.sky.loss = 200'000; }},
      hardship{"round trips of 150 ms",
               [](membership_net& net) { net.sky.delay_min = 70ms, net.sky.delay_max = 80ms; }},
      hardship{"round trips of 350 ms",
               [](membership_net& net) { net.sky.delay_min = 170ms, net.sky.delay_max = 180ms; }},
      hardship{"a fifth of a core", [](membership_net& net) { net.starve(0, 20ms, 80ms, 81ms); }},
      hardship{"a fifth of a core in slices of 100 ms",
               [](membership_net& net) { net.starve(0, 100ms, 400ms, 401ms); }},
  };
  std::vector<std::pair<std::string, bool>> out;
  out.reserve(hangs.size() + 2 + 2 * hardships.size());
  for (auto const& h : hangs) out.push_back(measure_hang(h, is_short ? 10 : 100, seed));
  for (bool const was_slow : {false, true})
    out.push_back(measure_isolation(was_slow, is_short ? 10 : 100, seed));
  for (auto const& h : hardships)
    for (bool const mixed : {false, true})
      out.push_back(measure_hardship(h, mixed, is_short ? 5min : 60min, seed));
  return out;
}

} // namespace remora::sim
