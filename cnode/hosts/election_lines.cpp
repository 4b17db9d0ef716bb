#include "hosts/election_lines.hpp"

#include "shard/names.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

namespace remora::hosts {

namespace {

// Programs read the fields, so those stay as they are when a sentence changes.
struct election_narrator {
  static node::notice line(char const* level, std::string text, decltype(node::notice::fields) fields) {
    return {.level = level, .text = std::move(text), .event = "election", .fields = std::move(fields)};
  }
  // The shard core sums up the moves of shards.
  static char const* level_of(std::string const& name) { return shard::parse_name(name) ? "debug" : "info"; }

  node::notice operator()(raft::leader_elected const& e) const {
    return line("info", fmt::format("{} is the leader of term {}, with token {}", e.node, e.term, e.token),
                {{"what", "leader_elected"},
                 {"peer", e.node},
                 {"term", std::to_string(e.term)},
                 {"token", std::to_string(e.token)}});
  }
  node::notice operator()(raft::leader_lost const& e) const {
    return line("info", fmt::format("the leadership has ended, in term {}", e.term),
                {{"what", "leader_lost"}, {"term", std::to_string(e.term)}});
  }
  node::notice operator()(raft::configured const& e) const {
    std::vector<std::string_view> voters;
    voters.reserve(e.config.voters.size());
    for (auto const& one : e.config.voters) voters.emplace_back(one.node);
    return line("info",
                voters.empty() ? "there are no voters"
                               : fmt::format("the voters are {}", fmt::join(voters, ", ")),
                {{"what", "configured"}, {"term", std::to_string(e.config.term)}});
  }
  node::notice operator()(raft::name_won const& e) const {
    return line(level_of(e.name),
                fmt::format("this node won the election {}, with token {}", e.name, e.token),
                {{"what", "name_won"}, {"name", e.name}, {"token", std::to_string(e.token)}});
  }
  node::notice operator()(raft::name_lost const& e) const {
    return line(level_of(e.name), fmt::format("this node no longer holds the election {}", e.name),
                {{"what", "name_lost"}, {"name", e.name}});
  }
  node::notice operator()(raft::name_refused const& e) const {
    // It repeats each second, so it must not count among the steps of the election.
    return {.level = "debug",
            .text = fmt::format("the leader has no room for the election {}", e.name),
            .event = "election_full",
            .fields = {{"name", e.name}}};
  }
  node::notice operator()(raft::name_led const& e) const {
    return line("debug",
                e.node.empty()
                    ? fmt::format("no node holds the election {}", e.name)
                    : fmt::format("{} holds the election {}, with token {}", e.node, e.name, e.token),
                {{"what", "name_led"}, {"name", e.name}, {"peer", e.node}});
  }
  node::notice operator()(raft::abstains const& e) const {
    return line("warning", "this node does not vote: " + e.text, {{"what", "abstains"}});
  }
  node::notice operator()(raft::foreign_cluster const& e) const {
    return line("warning", fmt::format("{} belongs to the election of another cluster", e.node),
                {{"what", "foreign_cluster"}, {"peer", e.node}});
  }
  node::notice operator()(raft::distrusted const& e) const {
    return line("warning", fmt::format("the election ignores {}: {}", e.node, e.text),
                {{"what", "distrusted"}, {"peer", e.node}});
  }
};

} // namespace

node::notice election_line(raft::news const& news) { return std::visit(election_narrator{}, news); }

} // namespace remora::hosts
