#include "io/visitor_name.hpp"

#include <fmt/format.h>

#include <array>
#include <cerrno>
#include <cstdint>
#include <functional>
#include <sys/socket.h>
#include <unistd.h>

namespace remora::io {

namespace {

// Several, as the last one is not to be used again at once: its end may not be known yet.
constexpr unsigned usual_numbers = 8;
constexpr unsigned most_numbers = 4'096;

// Containers may have one host name, and each its own numbers.
std::uint32_t mark_of_machine() {
  std::array<char, 256> host{};
  (void)::gethostname(host.data(), host.size() - 1);
  return static_cast<std::uint32_t>(
      std::hash<std::string>()(fmt::format("{} {}", host.data(), os::name_scope())));
}

} // namespace

visitor_name::visitor_name(std::string_view host)
    : held_(std::make_unique<descriptor>(os::open_socket(AF_UNIX, SOCK_STREAM, 0))) {
  auto const hold = [this](unsigned wanted_number) {
    claim_ = os::bind_name(held_->number, fmt::format("visitor/{}", wanted_number));
    return claim_.has_value();
  };
  auto const first = static_cast<unsigned>(::getpid());
  unsigned number = first % usual_numbers;
  for (unsigned tries = 1; !hold(number); ++tries) {
    number = tries < usual_numbers ? (first + tries) % usual_numbers : tries;
    if (errno == EADDRINUSE && tries < most_numbers) continue;
    number = first; // there are no such sockets here
    break;
  }
  text_ = fmt::format("remora-{}-{:08x}@{}", number, mark_of_machine(), host);
}

} // namespace remora::io
