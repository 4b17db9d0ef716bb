// What a request may only name: paths and secrets. They come to this node by its command line, its
// configuration, or, from the program that started it, by standard input (io/runtime_lifeline.cpp): never in a
// request, which any node may send that can pose as the application. There a request has {given, Handle}.
#pragma once

#include "base/result.hpp"

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

namespace remora::door {

// Shared by all that hold a copy.
class given {
public:
  static constexpr std::size_t values_max = 1'024; // one more, and the oldest is forgotten
  static constexpr std::size_t value_bytes_max = 4'096;
  static constexpr std::size_t handle_bytes_max = 64;

  given();
  bool add(std::string handle, std::string value); // false: too long
  // Before one is said to be missing, `read` looks whether it has come meanwhile.
  void on_missing(std::function<void()> read);
  std::optional<std::string> find(std::string_view handle) const;
  // The secret in a file whose path was given. The error is a sentence.
  using secret_reader = std::function<base::result<std::string, std::string>(std::string const& path)>;
  void read_secrets_by(secret_reader read);
  base::result<std::string, std::string> secret_in(std::string const& path) const;

private:
  struct state;
  std::shared_ptr<state> state_;
};

} // namespace remora::door
