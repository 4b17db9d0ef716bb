#include "relink/channel.hpp"

#include "etf/ei.hpp"
#include "relink/frames.hpp"

#include <fmt/format.h>

#include <array>
#include <sys/socket.h>

namespace remora::relink {

namespace {
constexpr std::size_t waiting_bytes_max = 1U << 20U; // For the program. Beyond it, the peer is not read.
constexpr std::size_t length_bytes = 4;
constexpr auto progress_interval = std::chrono::milliseconds(10); // A send times out only without progress.

void empty_out(base::buffer& bytes) {
  if (bytes.capacity() > waiting_bytes_max) bytes = {};
  bytes.clear();
}
} // namespace

channel::channel(std::shared_ptr<node_access const> access, etf::atom peer, ErlConnect const& about)
    : access_(std::move(access)), core_(access_->node.service.node()), peer_(std::move(peer)), about_(about),
      socket_(access_->context), to_program_({.high_mark = waiting_bytes_max}) {}

int channel::open() {
  int const descriptor = socket_.open();
  sent_ = send_queue::create(
      descriptor, std::min(waiting_bytes_max, core_.options().limits.connection.out.bytes_max / 4));
  if (is_up_) {
    await_program();
    write_program();
  } else {
    peer_lost();
  }
  return descriptor;
}

void channel::await_program() {
  if (!is_up_ || is_closing_) return;
  socket_.when(local_socket::event::wait_read, [this] {
    auto const self = shared_from_this();
    access_->enter([this] { read_program(); });
    report_peer(); // By now the kernel has taken what it can.
  });
}

void channel::read_program() {
  take_written();
  if (!is_busy_) return await_program();
  core_.spawn([weak = weak_from_this(), peer = peer_](node::self me) -> node::task<> {
    while (true) {
      co_await me.writable(peer, me.node().now() + progress_interval);
      auto const self = weak.lock();
      if (!self || !self->is_up_) co_return;
      self->is_busy_ = !me.writable(peer).await_ready();
      self->report_peer();
      if (!self->is_busy_) co_return self->await_program();
    }
  });
}

void channel::report_peer() {
  sent_->note_peer(is_busy_, is_busy_ ? c_api::figures_of(core_, peer_).traffic.bytes_out : 0);
}

void channel::take_written() {
  if (!is_up_ || is_closing_ || !socket_.is_open()) return;
  if (!sent_->take(socket_.number(), from_program_)) return disconnect();
  try {
    send_frames();
  } catch (std::exception const& e) { // A VM also closes the connection on which it gets a bad term.
    core_.tell(
        node::notice{.level = "error", .text = fmt::format("cannot send to {}: {}", peer_.text(), e.what())});
    disconnect();
  }
}

void channel::send_frames() {
  auto const bytes_max = core_.options().limits.connection.out.bytes_max;
  auto rest = from_program_.view();
  while (rest.size() >= length_bytes) {
    std::size_t const size = base::load_be<std::uint32_t>(rest.data());
    if (size > bytes_max) throw std::length_error("the message is larger than --outbox-bytes-max");
    if (rest.size() < length_bytes + size) break;
    auto frame = rest.subspan(length_bytes, size);
    rest = rest.subspan(length_bytes + size);
    if (frame.empty()) continue;
    frame = frame.subspan(1); // ERL_PASS_THROUGH
    auto const control = etf::take_from_ei(frame);
    auto const message = frame.empty() ? etf::term() : etf::take_from_ei(frame);
    is_busy_ = core_.send_signal(peer_.text(), control, message) == node::send_status::busy;
    access_->node.peers.note_sent(peer_);
  }
  if (rest.empty()) return empty_out(from_program_);
  if (rest.size() == from_program_.size()) return;
  std::memmove(from_program_.data(), rest.data(), rest.size());
  from_program_.truncate(rest.size());
}

void channel::deliver(etf::view control, dist::signal const& signal) {
  if (is_closing_) return;
  push_frame(to_program_, control, signal);
  hold(to_program_.busy());
}

void channel::write_program() {
  if (socket_.is_open() && !is_writing_ && !write_what_fits()) {
    is_writing_ = true;
    socket_.when(local_socket::event::wait_write, [self = shared_from_this()] {
      self->is_writing_ = false;
      self->access_->enter([&] { self->write_program(); });
    });
  }
  if (to_program_.empty() && !is_up_) socket_.close();
  hold(to_program_.busy());
}

// Returns false if the socket is full.
bool channel::write_what_fits() {
  while (!to_program_.empty()) {
    std::array<iovec, dist::outbox::parts_max> parts{};
    msghdr message{};
    message.msg_iov = parts.data();
    std::size_t size = 0;
    for (auto const part : to_program_.gather()) {
      parts[message.msg_iovlen++] = {const_cast<std::uint8_t*>(part.data()), part.size()};
      size += part.size();
    }
    auto const count = ::sendmsg(socket_.number(), &message, MSG_DONTWAIT | MSG_NOSIGNAL);
    if (count < 0 && errno == EAGAIN) return false;
    to_program_.written(count >= 0 ? static_cast<std::size_t>(count)
                                   : size); // An error: the program has closed it.
  }
  return true;
}

void channel::hold(bool held) {
  if (is_up_ && std::exchange(is_held_, held) != held) core_.hold_peer(peer_.text(), held);
}

void channel::disconnect() {
  is_closing_ = true;
  ::shutdown(socket_.number(), SHUT_RD);
  hold(false);
  core_.spawn(
      [weak = weak_from_this(), peer = peer_, &peers = access_->node.peers](node::self me) -> node::task<> {
        co_await peers.flush(me, peer);
        if (auto const self = weak.lock(); self && self->is_up_)
          me.node().disconnect(peer.text(), "disconnect");
      });
}

// The program's sends fail from now on, and it reads the remaining messages before the end.
void channel::peer_lost() {
  is_up_ = false;
  if (!socket_.is_open()) return;
  ::shutdown(socket_.number(), SHUT_RD);
  sent_->take(socket_.number(), from_program_); // This wakes a sender that polls.
  write_program();
}

} // namespace remora::relink
