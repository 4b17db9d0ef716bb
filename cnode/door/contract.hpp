// The requests of the door, each declared once: its name and size, which nodes may ask it, what it is answered. The
// router serves no other; cnode/doc/architecture.md describes how to call them. How to add a request:
// a row here, a handler in the file of its topic.
#pragma once

#include <cstddef>
#include <span>
#include <string_view>

namespace remora::door {

// The owner may ask everything: this node itself, the application's VM, and whoever has the owner's token.
enum class allowed {
  owner,
  anyone,
};

struct request {
  std::string_view tag;
  std::size_t arity; // 0: the atom alone
  allowed who;
  std::string_view shape;  // in Erlang's syntax
  std::string_view answer; // the same
  // What anyone may ask where the request itself is the owner's: its second element is one of these words, or a tuple
  // that begins with one. Words are parted by a space.
  std::string_view open{};
};

std::span<request const> contract();
request const* find_request(std::string_view tag, std::size_t arity); // nullptr: there is none

} // namespace remora::door
