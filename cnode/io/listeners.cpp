#include "io/listeners.hpp"

#include "io/descriptor.hpp"
#include "io/files.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <charconv>
#include <cstring>
#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/sock_diag.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <pwd.h>
#include <sstream>
#include <sys/socket.h>
#include <unistd.h>
#include <vector>

namespace remora::io {

namespace {

using ports = std::map<std::uint16_t, users>;

// The kernel answers what it has at once: nothing here waits.
bool ask_kernel(int socket, unsigned char family, ports& into) {
  struct {
    ::nlmsghdr head;
    ::inet_diag_req_v2 what;
  } question{};
  question.head.nlmsg_len = sizeof question;
  question.head.nlmsg_type = SOCK_DIAG_BY_FAMILY;
  question.head.nlmsg_flags = NLM_F_REQUEST | NLM_F_DUMP;
  question.what.sdiag_family = family;
  question.what.sdiag_protocol = IPPROTO_TCP;
  question.what.idiag_states = 1U << TCP_LISTEN;
  if (::send(socket, &question, sizeof question, 0) != sizeof question) return false;
  std::array<char, 32'768> part{};
  while (true) {
    auto const count = ::recv(socket, part.data(), part.size(), 0);
    if (count < 0 && errno == EINTR) continue;
    if (count <= 0) return false;
    auto const size = static_cast<std::size_t>(count);
    for (std::size_t at = 0; at + NLMSG_HDRLEN <= size;) { // as NLMSG_NEXT goes
      ::nlmsghdr head{};
      std::memcpy(&head, part.data() + at, sizeof head);
      if (head.nlmsg_type == NLMSG_DONE) return true;
      bool const whole =
          head.nlmsg_len >= NLMSG_HDRLEN + sizeof(::inet_diag_msg) && head.nlmsg_len <= size - at;
      if (head.nlmsg_type == NLMSG_ERROR || !whole) return false;
      ::inet_diag_msg one{};
      std::memcpy(&one, part.data() + at + NLMSG_HDRLEN, sizeof one);
      into[ntohs(one.id.idiag_sport)].insert(one.idiag_uid);
      at += NLMSG_ALIGN(head.nlmsg_len);
    }
  }
}

bool by_netlink(ports& into) {
  descriptor const socket(::socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, NETLINK_SOCK_DIAG));
  return socket.number >= 0 && ask_kernel(socket.number, AF_INET, into) &&
         ask_kernel(socket.number, AF_INET6, into);
}

// sl local_address rem_address st tx_queue:rx_queue tr:tm->when retrnsmt uid ..
bool by_proc(char const* path, ports& into) {
  std::istringstream in(read_proc_file(path));
  std::string line;
  if (!std::getline(in, line)) return false;
  while (std::getline(in, line)) {
    std::istringstream words(line);
    std::string number, local, remote, state, queues, timer, again;
    ::uid_t user = 0;
    if (!(words >> number >> local >> remote >> state >> queues >> timer >> again >> user)) return false;
    auto const colon = local.find(':');
    std::uint16_t port = 0;
    if (colon == std::string::npos ||
        std::from_chars(local.data() + colon + 1, local.data() + local.size(), port, 16).ec != std::errc())
      return false;
    if (state == "0A") into[port].insert(user); // TCP_LISTEN
  }
  return true;
}

} // namespace

base::result<ports, std::string> listeners() {
  ports out;
  if (by_netlink(out)) return {boost::system::in_place_value, std::move(out)};
  int const problem = errno;
  out.clear();
  bool const four = by_proc("/proc/net/tcp", out);
  bool const six = by_proc("/proc/net/tcp6", out);
  if (four || six) return {boost::system::in_place_value, std::move(out)};
  return {boost::system::in_place_error,
          fmt::format("cannot determine which users own the listening sockets: neither sock_diag ({}) nor "
                      "/proc/net/tcp can be read",
                      std::strerror(problem))};
}

bool belongs_to(ports const& all, std::uint16_t port, users const& allowed) {
  auto const there = all.find(port);
  return there != all.end() &&
         std::includes(allowed.begin(), allowed.end(), there->second.begin(), there->second.end());
}

base::result<::uid_t, std::string> find_user(std::string const& text) {
  ::uid_t number = 0;
  auto const [end, problem] = std::from_chars(text.data(), text.data() + text.size(), number);
  if (!text.empty() && problem == std::errc() && end == text.data() + text.size())
    return {boost::system::in_place_value, number};
  ::passwd entry{};
  ::passwd* known = nullptr;
  std::vector<char> room(16'384);
  ::getpwnam_r(text.c_str(), &entry, room.data(), room.size(), &known);
  if (known != nullptr) return {boost::system::in_place_value, known->pw_uid};
  return {boost::system::in_place_error, fmt::format("{} is not a user of this machine", text)};
}

} // namespace remora::io
