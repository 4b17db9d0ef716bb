// The adapter of the shard core (shard/core.hpp). Its process, `remora_shards`, is the candidate for this node's shards. It
// starts with the election, because any node can become the leader.
#pragma once

#include "hosts/discovery.hpp"
#include "hosts/election.hpp"
#include "hosts/names.hpp"
#include "hosts/scopes.hpp"
#include "node/core.hpp"
#include "shard/types.hpp"

#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <vector>

namespace remora::hosts {

class shards {
public:
  shards() =
      default; // It belongs to no node, and is there for code that names the other members of hosts::all.
  shards(node::core& node, hosts::election election, hosts::scopes scopes, hosts::discoverer discoverer);
  void set_names(hosts::names names);

  // What a VM reports while it catches up with its scopes. One that does not connect to all others names no nodes.
  struct progress {
    std::uint64_t read_version = 0;
    std::optional<std::set<etf::atom>> connected{};
  };
  void set_sent_version(std::function<std::uint64_t()> current);
  void report_progress(progress now);
  void report_joins(shard::joins::stage stage, std::set<std::string> waiting);
  // Whether a singleton may move here from `from_vm`, once this node's VM has read the stream so far.
  bool has_caught_up(std::string const& from_vm);

  // `from` gets the atom `remora_shards_changed` when it should report again.
  void report(shard::report r, etf::pid const& from, std::function<void(shard::answer const&)> told);
  void report(shard::losses_reported losses);
  void report_starts(shard::starts_reported starts);
  void report_troubles(std::string const& kind, etf::term troubles);
  void app_ended();
  std::vector<shard::kind_status> status() const;
  std::vector<shard::route> routes(std::string const& kind) const;
  // The VM's last report of them, which door/shards.cpp describes. It is empty if there is no recent one.
  etf::term troubles(std::string const& kind) const;

private:
  struct shared;
  std::shared_ptr<shared> all_;
};

} // namespace remora::hosts
