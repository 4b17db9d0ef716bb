// What pg scopes say to each other. Up to OTP 28 (pg.erl, handle_cast and handle_info; protocol.md 6):
//
//   {discover, Scope}                                    who are you?  Scope is the sender's pid
//   {'$gen_cast', {sync, Scope, [{Group, [Pid]}]}}       all that I have, the answer to discover
//   {join, Scope, Group, Pid | [Pid]}
//   {leave, Scope, Pid | [Pid], [Group]}                 each pid leaves each group once
//
// From OTP 29 on, which still takes the others (data_publisher.erl). The version is 1:
//
//   {discover, Scope, Version}
//   {'$gen_cast', {local_data, Scope, Version, #{Group => [Pid]}}}
//   {update, Scope, [{Group, Joined, Left}]}             two lists of pids
//
// read() takes a message apart and refuses what is none: what it answers cannot be wrong. The views in it
// live as long as the message.
#pragma once

#include "etf/builder.hpp"
#include "etf/ids.hpp"
#include "etf/term.hpp"

#include <cstdint>
#include <optional>
#include <span>
#include <string_view>
#include <variant>
#include <vector>

namespace remora::pg {

inline constexpr std::uint32_t update_version = 1; // a scope that says it, or more, is told updates

struct discover {
  etf::pid scope;
  std::uint32_t version = 0;
};
struct listing {
  etf::view group;
  std::vector<etf::pid> pids;
};
struct sync { // local_data, too
  etf::pid scope;
  std::vector<listing> groups;
};
struct join {
  etf::pid scope;
  etf::view group;
  std::vector<etf::pid> pids;
};
struct leave {
  etf::pid scope;
  std::vector<etf::pid> pids;
  std::vector<etf::view> groups;
};
struct change_of {
  etf::view group;
  std::vector<etf::pid> joined;
  std::vector<etf::pid> left;
};
struct update {
  etf::pid scope;
  std::vector<change_of> groups;
};
using said = std::variant<discover, sync, join, leave, update>;

std::optional<said> read(etf::view term);

// A pid, or a proper list of them.
std::optional<std::vector<etf::pid>> read_pids(etf::view pid_or_pids);

// One pid goes alone where `list` allows it, several always as a list.
etf::term write_discover(etf::pid const& scope, std::uint32_t version);
etf::term write_join(etf::pid const& scope, etf::view group, std::span<etf::pid const> pids, bool list);
etf::term write_leave(etf::pid const& scope, std::span<etf::pid const> pids, bool list,
                      std::span<etf::view const> groups);
// One entry for each group: the same pids joined or left all of them.
etf::term write_update(etf::pid const& scope, std::span<etf::view const> groups,
                       std::span<etf::pid const> joined, std::span<etf::pid const> left);
void put_pids(etf::builder& b, std::span<etf::pid const> pids);

// Collects the entries of one update. A receiver applies them in order, so a group may be in several.
class update_writer {
public:
  void add(std::span<etf::view const> groups, std::span<etf::pid const> joined,
           std::span<etf::pid const> left);
  std::size_t bytes() const { return entries_.size(); }
  etf::term write(etf::pid const& scope) const;

private:
  etf::builder entries_;
  std::size_t count_ = 0;
};

} // namespace remora::pg
