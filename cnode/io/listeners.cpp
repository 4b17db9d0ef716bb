#include "io/listeners.hpp"

#include "os/system.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <pwd.h>
#include <vector>

namespace remora::io {

namespace {

base::result<::uid_t, std::string> if_visible(::uid_t user, std::string const& text) {
  if (os::sees_listeners_of(user)) return {boost::system::in_place_value, user};
  return {
      boost::system::in_place_error,
      fmt::format("on this system only root can see which ports belong to {}; run as that user or as root",
                  text)};
}

} // namespace

base::result<os::users_by_port, std::string> listeners() {
  auto found = os::find_listeners();
  if (found.problem.empty()) return {boost::system::in_place_value, std::move(found.users)};
  return {boost::system::in_place_error,
          "cannot determine which users own the listening sockets: " + found.problem};
}

bool belongs_to(os::users_by_port const& all, std::uint16_t port, users const& allowed) {
  auto const there = all.find(port);
  return there != all.end() &&
         std::includes(allowed.begin(), allowed.end(), there->second.begin(), there->second.end());
}

base::result<::uid_t, std::string> find_user(std::string const& text) {
  ::uid_t number = 0;
  auto const [end, problem] = std::from_chars(text.data(), text.data() + text.size(), number);
  if (!text.empty() && problem == std::errc() && end == text.data() + text.size())
    return if_visible(number, text);
  ::passwd entry{};
  ::passwd* known = nullptr;
  std::vector<char> room(16'384);
  ::getpwnam_r(text.c_str(), &entry, room.data(), room.size(), &known);
  if (known != nullptr) return if_visible(known->pw_uid, text);
  return {boost::system::in_place_error, fmt::format("{} is not a user of this machine", text)};
}

} // namespace remora::io
