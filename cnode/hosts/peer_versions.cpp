#include "hosts/peer_versions.hpp"

#include "etf/builder.hpp"
#include "hosts/remora_members.hpp"
#include "node/process.hpp"

#include <fmt/format.h>

#include <charconv>
#include <string>
#include <vector>

namespace remora::hosts {

namespace {

constexpr unsigned oldest_minor = 8; // Of the versions 0.x, as in remora_release.erl.
constexpr std::size_t version_bytes_max = 32;

node::task<> check_peer_version(node::self me, etf::atom peer) {
  auto const answer = co_await me.rpc(peer, "remora", "version", etf::make(std::vector<int>{}), std::nullopt);
  auto const version = answer ? (*answer)->text(version_bytes_max) : std::nullopt;
  if (!version || !is_too_old(*version)) co_return;
  me.node().tell(node::notice{.level = "error",
                              .text = fmt::format("{} runs remora {}, which cannot share a cluster with this "
                                                  "release; {}",
                                                  peer.text(), *version, upgrade_step),
                              .event = "peer_too_old"});
}

} // namespace

bool is_too_old(std::string_view version) {
  if (!version.starts_with("0.")) return false;
  version.remove_prefix(2);
  unsigned minor = 0;
  auto const read = std::from_chars(version.data(), version.data() + version.size(), minor);
  return read.ec == std::errc() && minor < oldest_minor;
}

void report_old_peers(node::core& node) {
  observe_remora_members(node, [&node](etf::atom const& peer) {
    if (node.process_count() >= node.options().limits.processes_max) return;
    node.spawn([peer](node::self me) { return check_peer_version(me, peer); });
  });
}

} // namespace remora::hosts
