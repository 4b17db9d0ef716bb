#include "relink/relay.hpp"

#include "c_api/call.hpp"
#include "io/descriptor.hpp"
#include "io/runtime_parts.hpp"
#include "relink/frames.hpp"

#include <fmt/format.h>

#include <arpa/inet.h>
#include <fcntl.h>

namespace remora::relink {

namespace {

constexpr std::ptrdiff_t ended_unaccepted_max = 128; // Connections whose messages are kept after their end.

node::task<> pause_within(node::self me, c_api::deadline until) {
  if (until && me.node().now() >= *until) throw c_api::timed_out();
  co_await me.sleep(std::chrono::milliseconds(1));
}

} // namespace

relay::relay(cli::settings const& settings)
    : node_(c_api::make_node(settings)), parts_(*node_->service.parts_),
      access_(new node_access{*node_, parts_.context, parts_.driver,
                              [this](auto const& work) { parts_.enter(work); }}),
      listener_(parts_.context) {
  parts_.core.divert_signals(std::bind_front(&relay::divert, this));
  parts_.core.observe_peers([this](node::effect const& e) {
    if (auto const* const up = std::get_if<node::peer_up>(&e)) peer_up(up->node, up->dialled_as);
    if (auto const* const down = std::get_if<node::peer_down>(&e)) peer_down(down->node);
  });
  writing_.start(parts_.core, [this] {
    for (auto const& one : unwritten_) one->write_program();
    unwritten_.clear();
  });
  node_->before_flush = [this] {
    for (auto const& [peer, one] : connected_) one->take_written();
  };
  c_api::start_node(*node_);
}

bool relay::is_idle() const { return !listener_.is_open() && access_.use_count() == 1; }

bool relay::divert(etf::atom const& peer, dist::signal const& signal) {
  auto const control = control_for_program(parts_.core, signal);
  if (control && !control->empty()) {
    auto const& to = connected_.at(peer);
    to->deliver(*control, signal);
    if (unwritten_.empty() || unwritten_.back() != to) unwritten_.push_back(to);
    writing_.request();
  }
  return control && !std::holds_alternative<dist::unlink_id>(signal.control); // The node acknowledges that.
}

void relay::peer_up(std::string const& name, std::string const& dialled_as) {
  ErlConnect about{};
  name.copy(about.nodename, MAXNODELEN);
  for (auto const& peer : parts_.core.figures())
    if (peer.name == name) ::inet_pton(AF_INET, peer.address.c_str(), about.ipadr);
  etf::atom const peer(name);
  connected_[peer] = std::make_shared<channel>(access_, peer, about);
  if (!dialled_as.empty()) addresses_[peer] = etf::atom(dialled_as);
  if (!dialled_.contains(peer) && dialled_as.empty()) unaccepted_.push_back(connected_[peer]);
  update_listener();
}

void relay::peer_down(std::string const& name) {
  auto const lost = connected_.extract(etf::atom(name)).mapped();
  addresses_.erase(etf::atom(name));
  lost->peer_lost();
  auto const ended =
      std::count_if(unaccepted_.begin(), unaccepted_.end(), [](auto const& one) { return !one->is_up(); });
  if (lost->has_messages() && ended <= ended_unaccepted_max) return;
  if (std::erase(unaccepted_, lost) > 0 && lost->has_messages())
    parts_.core.tell(node::notice{
        .level = "warning", .text = "the program has not accepted " + name + ", whose messages are dropped"});
  update_listener();
}

void relay::listen(int listener) {
  int const flags = checked(::fcntl(listener, F_GETFL));
  if (program_listener_ >= 0 && inode_of(listener) == program_listener_inode_) {
    if (!is_listening()) throw std::system_error(EINVAL, std::generic_category()); // After shutdown().
    program_listener_ = listener;
    return;
  }
  auto const address = listening_address(listener);
  if (!address) c_api::fail("ei_accept needs a listening TCP socket that was not published before a fork()");
  if (is_listening()) c_api::fail("a node can have only one listening socket");
  stop_listening();
  io::tcp::acceptor acceptor(parts_.context, address->protocol(),
                             checked(::fcntl(listener, F_DUPFD_CLOEXEC, 0)));
  io::descriptor const replacement(listener_.open());
  checked(::fcntl(replacement.number, F_SETFL, flags));
  program_listener_ = checked(::dup3(replacement.number, listener, O_CLOEXEC));
  program_listener_inode_ = inode_of(listener);
  parts_.driver.serve(std::move(acceptor));
  listener_.when(local_socket::event::wait_read, [this] { stop_listening(); });
  update_listener();
}

void relay::stop_listening() {
  parts_.driver.stop();
  listener_.close();
  is_listener_readable_ = false;
}

void relay::update_listener() {
  bool const wanted = !unaccepted_.empty();
  if (!listener_.is_open() || wanted == is_listener_readable_) return;
  char token = 0;
  if (wanted)
    ::send(listener_.number(), &token, 1, MSG_DONTWAIT | MSG_NOSIGNAL);
  else if (inode_of(program_listener_) == program_listener_inode_)
    ::recv(program_listener_, &token, 1, MSG_DONTWAIT);
  else
    return;
  is_listener_readable_ = wanted;
}

int relay::accept(ErlConnect* about) {
  update_listener();
  if (unaccepted_.empty()) return ERL_ERROR;
  auto const next = unaccepted_.front();
  if (about != nullptr) *about = next->about();
  return hand_over(next);
}

node::task<int> relay::connect(node::self me, etf::atom peer, c_api::deadline until, std::string& why) {
  while (connected_.contains(peer) && connected_.at(peer)->is_closing()) co_await pause_within(me, until);
  co_await dial(me, peer, until, why);
  auto const found = connected_.find(peer);
  co_return found == connected_.end() || found->second->is_open() ? ERL_ERROR : hand_over(found->second);
}

node::task<int> relay::connect_to_port(node::self me, std::string host, std::uint16_t port,
                                       c_api::deadline until, std::string& why) {
  // The new connection would replace one that still delivers its last messages. Any that is not known to lead to
  // another port may be that one.
  auto const may_be_replaced = [&](auto const& entry) {
    auto const address = addresses_.find(entry.first);
    return entry.second->is_closing() &&
           (address == addresses_.end() || address->second.text().ends_with(fmt::format(":{}", port)));
  };
  while (std::ranges::any_of(connected_, may_be_replaced)) co_await pause_within(me, until);
  auto const placeholder = parts_.core.connect_to_port(host, port);
  co_await dial(me, placeholder, until, why);
  for (auto const& [peer, address] : addresses_)
    if (address == placeholder && !connected_.at(peer)->is_open()) co_return hand_over(connected_.at(peer));
  co_return ERL_ERROR;
}

node::task<> relay::dial(node::self me, etf::atom peer, c_api::deadline until, std::string& why) {
  // After a timeout or a cancellation, the attempt ends as ei's does.
  auto const forget = [this, peer](void*) {
    dialled_.erase(peer);
    if (!connected_.contains(peer)) parts_.core.disconnect(peer.text(), "timeout");
  };
  std::shared_ptr<void> const attempt(nullptr, forget);
  dialled_.insert(peer);
  auto const failure = co_await c_api::connect_until(me, peer, until);
  if (failure) why = failure->word;
}

int relay::hand_over(channel_ptr const& next) {
  int const descriptor = next->open();
  std::erase(unaccepted_, next);
  update_listener();
  return descriptor;
}

std::optional<io::tcp::endpoint> listening_address(int descriptor) {
  int listens = 0;
  ::socklen_t size = sizeof listens;
  if (::getsockopt(descriptor, SOL_SOCKET, SO_ACCEPTCONN, &listens, &size) != 0 || listens == 0)
    return std::nullopt;
  io::tcp::endpoint address;
  size = static_cast<::socklen_t>(address.capacity());
  if (::getsockname(descriptor, address.data(), &size) != 0) return std::nullopt;
  auto const family = address.data()->sa_family;
  return family == AF_INET || family == AF_INET6 ? std::optional(address) : std::nullopt;
}

} // namespace remora::relink
