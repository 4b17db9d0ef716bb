// What shard cores send each other: the bytes 'R' 'H' 1, the index of the type, and its fields (base/fields.hpp).
#pragma once

#include "shard/types.hpp"

#include <optional>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

namespace remora::shard::wire {

// The leader repeats this to a host until the table shows it done. It is advice: only the elections make an owner.
struct assignment {
  std::string kind{};
  number count = 0;
  std::vector<number> take{}; // The host campaigns for these, for a second.
  std::vector<grant> give{};  // It closes these, if it still holds them with that token.
  friend bool operator==(assignment const&, assignment const&) = default;
};

struct census {
  std::string kind{};
  std::uint64_t entities = 0;
  friend bool operator==(census const&, census const&) = default;
};

struct starts {
  std::string kind{};
  start_record record{};
  friend bool operator==(starts const&, starts const&) = default;
};

struct deploy { // See rollout.hpp.
  std::string kind{};
  std::uint64_t first_new_token = 0;
  std::uint32_t left_ms = 0;
  friend bool operator==(deploy const&, deploy const&) = default;
};

struct catching_up { // See catch_up.hpp. It holds until the next one, or until the connection ends.
  std::string kind{};
  bool is_pending = false;
  friend bool operator==(catching_up const&, catching_up const&) = default;
};

using body = std::variant<assignment, census, starts, deploy, catching_up>;

std::string write(body const& message);
std::optional<body> read(std::string_view bytes);

} // namespace remora::shard::wire
