// The hosts and the owners of one kind, as this node has them from the leader's table of named elections.
#pragma once

#include "shard/names.hpp"

#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>

namespace remora::shard {

class table {
public:
  struct row {
    std::string node;
    std::uint64_t token = 0;
  };

  struct other_hosts {
    std::size_t count = 0;
    std::size_t working = 0; // Their last start has not failed.
    std::uint64_t working_entities = 0;
    std::uint64_t starts = 0; // This node has heard of so many, on any host.
  };

  void update(election_name const& name, row const& holder); // An empty node removes the row.
  void set_entities(std::string const& node, std::uint64_t entities);
  void set_starts(std::string const& node, start_record const& record);
  void set_catching_up(std::string const& node, bool is_pending); // The node need not be a host yet.
  // It follows a batch of updates, because it reads all rows.
  void settle();

  bool empty() const { return hosts_.empty() && owners_.empty(); }
  // The count in force is that of the oldest held shard. It stays while a host has it, and is otherwise the oldest host's.
  number count() const { return count_; }
  bool has_had_owners() const { return !last_owners_.empty(); }
  bool has_mixed_counts() const;

  // These are about the count in force.
  std::set<std::string> hosts() const;
  std::map<std::string, std::uint64_t> host_tokens() const;
  other_hosts hosts_besides(std::string const& vm) const;
  bool has_host_besides(std::string const& vm) const { return hosts_besides(vm).count > 0; }
  bool is_on_trial(std::string const& node) const;
  bool is_catching_up(std::string const& node) const { return catching_up_.contains(node); }
  row const* owner(number shard) const;
  std::vector<route> routes() const;
  kind_status status() const;

private:
  struct known_node {
    std::string vm;
    std::uint64_t entities = 0;
    std::optional<start_record> starts{};
  };

  number choose_count() const;

  std::map<std::pair<number, std::string>, row> hosts_; // The key is the count and the VM.
  std::map<std::pair<number, number>, row> owners_;     // The key is the count and the shard.
  std::map<std::string, known_node> nodes_;             // A host that leaves stays here while it has shards.
  std::set<std::string> catching_up_;
  std::map<number, std::string> last_owners_;
  number count_ = 0;
  std::uint64_t moves_ = 0;
  std::uint64_t starts_ = 0;
};

} // namespace remora::shard
