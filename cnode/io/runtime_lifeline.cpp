#include "io/runtime_parts.hpp"

#include "etf/reader.hpp"
#include "io/descriptor.hpp"
#include "io/process.hpp"

#include <boost/algorithm/hex.hpp>

#include <openssl/crypto.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <charconv>
#include <fcntl.h>
#include <iterator>
#include <poll.h>
#include <unistd.h>

namespace remora {

namespace {

constexpr std::size_t lifeline_line_max = 1U << 20U;
constexpr auto owner_end_time =
    std::chrono::milliseconds(20); // between the ends of a VM's pipe and of its connection

std::optional<std::string> of_hex(std::string const& text) {
  std::string out;
  try {
    boost::algorithm::unhex(text, std::back_inserter(out));
  } catch (boost::algorithm::hex_decode_error const&) {
    return std::nullopt;
  }
  return out;
}

} // namespace

bool runtime::parts::watch_lifeline() {
  boost::system::error_code ec;
  lifeline.assign(io::duplicate_stdin(), ec);
  if (ec) {
    fail(run_status::bad_lifeline, "--lifeline stdin: standard input is not a pipe, socket or terminal (" +
                                       ec.message() + "); start it with one that stays open");
    return false;
  }
  // A child program that reads its standard input must not take the lifeline's lines.
  if (io::descriptor const nothing(::open("/dev/null", O_RDONLY | O_CLOEXEC)); nothing.number >= 0)
    ::dup2(nothing.number, STDIN_FILENO);
  lifeline_open = true;
  installed->given.on_missing([this] { read_what_is_there(); });
  installed->given.read_secrets_by(io::read_discovery_secret);
  io::asio::co_spawn(context, read_lifeline(), io::rethrow);
  return true;
}

io::asio::awaitable<void> runtime::parts::read_lifeline() {
  while (true) {
    auto [ec] = co_await lifeline.async_wait(io::asio::posix::stream_descriptor::wait_read, io::as_result);
    if (ec == io::asio::error::operation_aborted) co_return;
    if (ec || !read_what_is_there()) break;
    enter([] {}); // what it said may have begun something
  }
  tell({io::level::notice,
        "leaving",
        "this node stops, because the process that started it has ended or closed its standard input",
        {}});
  // A VM that has ended has closed its connection, too, a moment before or after. Then its processes are gone, and what they held
  // is free: a name that one of them had won would be so only after its lease.
  auto const has_owner = [this] {
    auto const peers = core.peers(true, true);
    return std::any_of(peers.begin(), peers.end(),
                       [this](auto const& p) { return core.is_owner(etf::atom(p)); });
  };
  io::asio::steady_timer pause(context);
  for (auto const until = io::now() + owner_end_time; has_owner() && io::now() < until;) {
    pause.expires_after(std::chrono::milliseconds(1));
    (void)co_await pause.async_wait(io::as_result);
  }
  if (!vm_stays) enter([this] { installed->absences.lifeline_ended(); });
  if (!vm_stays && !has_owner()) {
    enter([this] {
      installed->shards.app_ended();
      installed->election.app_ended();
    });
    if (vm_spawner) io::exit_after_parent(*vm_spawner);
  }
  leave();
}

// Whoever started this node says on its lifeline what shall stand in no request, a line each:
//
//   app-node NAME@HOST       the VM that started it
//   dial NAME@HOST PORT [IP] that VM listens there and cannot dial this node: it has another epmd, or none, or
//                            its host's name does not lead to this machine
//   given HANDLE HEX         a path or a secret, in hexadecimal (door/given.hpp)
//   port-pid PID             the process that the VM has started: this one, or a wrapper that waits for it
//   vm-settings HEX          the settings that a running VM can change, as a term (remora_vm_settings.erl)
//   vm-stays                 the lifeline ends next, and that VM goes on: else its end is the VM's
//
// Also called by a request that names what has not been read yet. False: the lifeline has ended.
bool runtime::parts::read_what_is_there() {
  std::array<char, 4'096> part{};
  while (lifeline_open) {
    pollfd input{.fd = lifeline.native_handle(), .events = POLLIN, .revents = 0};
    if (::poll(&input, 1, 0) != 1) return true; // nothing more now
    auto const count = ::read(input.fd, part.data(), part.size());
    if (count < 0 && (errno == EINTR || errno == EAGAIN || errno == EWOULDBLOCK)) continue;
    if (count <= 0) lifeline_open = false;
    for (ssize_t i = 0; i < count; ++i) {
      char const c = part[static_cast<std::size_t>(i)];
      if (c == '\n')
        hear_line(std::exchange(lifeline_line, {}));
      else if (lifeline_line.size() <= lifeline_line_max)
        lifeline_line.push_back(c);
    }
    OPENSSL_cleanse(part.data(), part.size());
  }
  return false;
}

void runtime::parts::hear_line(std::string line) {
  auto const space = line.find(' ');
  auto const word = line.substr(0, space);
  auto const rest = space == std::string::npos ? std::string() : line.substr(space + 1);
  bool known = false;
  if (word == "vm-stays") {
    known = vm_stays = true;
  } else if (word == "app-node" && etf::is_node_text(rest)) {
    core.add_owner(etf::atom(rest));
    // Others may introduce it to us first. Whose its challenge is only it can say, and our attempt would take the place of its own.
    core.leave_dialling_to(etf::atom(rest));
    installed->application.expect();
    installed->absences.rely_on_lifeline();
    known = true;
  } else if (word == "port-pid") {
    if (rest == std::to_string(::getpid())) vm_spawner = ::getppid();
    known = true;
  } else if (word == "dial") {
    auto const end = rest.find(' ');
    etf::atom const app(rest.substr(0, end));
    std::uint16_t at = 0;
    if (end != std::string::npos) std::from_chars(rest.data() + end + 1, rest.data() + rest.size(), at);
    known = at != 0 && core.is_owner(app) && app != core.name();
    if (known) {
      boost::system::error_code none;
      auto const address = io::asio::ip::make_address(rest.substr(rest.rfind(' ') + 1), none);
      driver.know_port(std::string(app.text()), at, none ? std::nullopt : std::optional(address));
      installed->application.dialled(std::string(app.text()));
      core.leave_dialling_to({});
      core.connect(app);
    }
  } else if (word == "vm-settings") {
    auto const bytes = of_hex(rest);
    auto const settings = bytes ? etf::from_external(base::as_bytes(*bytes)) : std::nullopt;
    known = settings && follow_vm(*settings);
  } else if (word == "given") {
    auto const end = rest.find(' ');
    auto value = end == std::string::npos ? std::nullopt : of_hex(rest.substr(end + 1));
    known = value && installed->given.add(rest.substr(0, end), std::move(*value));
  }
  OPENSSL_cleanse(line.data(), line.size());
  if (!known) // never the line: it may be a secret
    tell({io::level::warning, "lifeline", "a line of standard input is none that this version knows", {}});
}

} // namespace remora
