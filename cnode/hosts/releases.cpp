#include "hosts/releases.hpp"

#include "dist/flags.hpp"
#include "etf/builder.hpp"
#include "node/core.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <vector>

namespace remora::hosts {

namespace {

using namespace std::chrono_literals;
constexpr int last_broken = 25; // whose pg ends
constexpr int first_new = 29;   // .. when it hears from this one
constexpr int any_release = 1'000;

int number_in(std::string const& text) {
  int out = 0;
  std::from_chars(text.data(), text.data() + text.size(), out);
  return out;
}

} // namespace

void releases::met(node::self me, std::string const& peer) {
  if (told_) return;
  std::erase_if(known_, [&](auto const& k) { return !me.node().connected(k.first); });
  known_.try_emplace(peer);
  if (busy_) return;
  auto const any = [&](std::uint64_t flag, bool has) {
    return std::any_of(known_.begin(), known_.end(),
                       [&](auto const& k) { return me.node().shares(k.first, flag) == has; });
  };
  if (!any(dist::flag::native_records, true) || !any(dist::flag::altact_sig, false)) return;
  if (me.node().process_count() >= me.node().options().limits.processes_max) return;
  busy_ = true;
  me.spawn([all = shared_from_this()](node::self asker) -> node::task<> { co_await all->compare(asker); });
}

node::task<> releases::compare(node::self me) {
  int const fresh = co_await find(me, dist::flag::native_records, true, first_new, any_release);
  int const old = fresh == 0 ? 0 : co_await find(me, dist::flag::altact_sig, false, 1, last_broken);
  busy_ = false;
  if (old == 0) co_return;
  told_ = true;
  me.node().tell(
      node::notice{.level = "warning",
                   .text = fmt::format("OTP {} and OTP {} are in this cluster: pg on {} crashes and loses "
                                       "its groups on a message from {}; upgrade the older nodes",
                                       old, fresh, old, fresh),
                   .event = "pg_releases"});
}

// The first such release among the peers with, or without, a flag; 0: there is none.
node::task<int> releases::find(node::self me, std::uint64_t flag, bool has, int from, int to) {
  std::vector<std::string> peers; // others come while one is asked
  for (auto const& [peer, release] : known_) peers.push_back(peer);
  for (auto const& peer : peers) {
    if (!me.node().connected(peer) || me.node().shares(peer, flag) != has) continue;
    if (!known_[peer]) {
      auto const arguments = etf::make(etf::lst(etf::am("otp_release")));
      auto const said = co_await me.rpc(etf::atom(peer), "erlang", "system_info", arguments, 5s);
      auto const text = said ? (*said)->text(16) : std::nullopt;
      known_[peer] = text ? number_in(*text) : 0;
    }
    if (auto const release = *known_[peer]; release >= from && release <= to) co_return release;
  }
  co_return 0;
}

} // namespace remora::hosts
