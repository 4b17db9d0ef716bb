#include "relink/channel.hpp"

#include "etf/ei.hpp"
#include "relink/frames.hpp"

#include <fmt/format.h>

#include <array>
#include <sys/ioctl.h>
#include <sys/socket.h>

namespace remora::relink {

namespace {
constexpr std::size_t waiting_bytes_max = 1U << 20U; // For the program. Beyond it, the peer is not read.
constexpr std::size_t length_bytes = 4;
constexpr int first_read_bytes = 16 << 10; // Only a read that fills them asks how much else waits.
// No event says that a socket has a given amount of room.
constexpr base::duration room_pause_min = std::chrono::milliseconds(1);
constexpr base::duration room_pause_max = std::chrono::milliseconds(10);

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
  if (is_up_) connection_ = c_api::figures_of(core_, peer_).connection;
  auto const* const wire = core_.connection(connection_);
  sent_ = send_queue::create(descriptor, wire != nullptr ? wire->flags() : 0,
                             core_.options().limits.connection.out.bytes_max);
  if (is_up_) {
    peer_socket_ = access_->driver.admit_guest(connection_, weak_from_this());
    await_program();
    write_program();
  } else {
    peer_lost();
  }
  return descriptor;
}

void channel::await_program() {
  if (!is_up_ || is_closing_ || sending_ != sending::nothing || std::exchange(is_awaiting_program_, true))
    return;
  socket_.when(local_socket::event::wait_read, [this] {
    auto const self = shared_from_this();
    is_awaiting_program_ = false;
    access_->enter([this] { take_written(); });
  });
}

void channel::take_written() {
  if (!is_up_ || is_closing_ || !socket_.is_open()) return;
  bool const has_ended = sending_ == sending::nothing && !receive();
  send_frames();
  if (has_ended && is_up_ && !is_closing_) disconnect();
}

// Returns false at the end of the stream.
bool channel::receive() {
  auto const read = [&](std::size_t size) {
    auto const count = ::recv(socket_.number(), from_program_.room(size), size, MSG_DONTWAIT);
    if (count > 0) from_program_.commit(static_cast<std::size_t>(count));
    return count;
  };
  auto const count = read(first_read_bytes);
  if (count <= 0) return count < 0 && errno == EAGAIN;
  int waiting = 0;
  if (count == first_read_bytes && ::ioctl(socket_.number(), FIONREAD, &waiting) == 0 && waiting > 0)
    read(static_cast<std::size_t>(waiting));
  return true;
}

void channel::send_frames() {
  auto const bytes_max = core_.options().limits.connection.out.bytes_max;
  auto rest = from_program_.view();
  try {
    while (rest.size() >= length_bytes && sending_ != sending::awaits_room) {
      std::size_t const size = base::load_be<std::uint32_t>(rest.data());
      if (size > bytes_max) throw std::length_error("the message is larger than --outbox-bytes-max");
      if (rest.size() < length_bytes + size) break;
      if (size > 0 && sent_->has_time_limit() && !has_room_for(size)) {
        await_room(size);
        break;
      }
      if (size > 0) send_frame(rest.subspan(length_bytes, size));
      rest = rest.subspan(length_bytes + size);
    }
  } catch (std::exception const& e) { // A VM also closes the connection on which it gets a bad term.
    core_.tell(
        node::notice{.level = "error", .text = fmt::format("cannot send to {}: {}", peer_.text(), e.what())});
    sent_->finish(); // ei's send succeeds too.
    return disconnect();
  }
  if (!rest.empty() && rest.size() < from_program_.size())
    std::memmove(from_program_.data(), rest.data(), rest.size());
  from_program_.truncate(rest.size());
  if (rest.empty()) empty_out(from_program_);
  if (sending_ == sending::nothing && sent_->is_begun()) sending_ = sending::writes;
  access_->driver.flush_id(connection_);
  if (sending_ == sending::writes) sent_->note_behind();
  await_program();
}

void channel::send_frame(base::bytes_view frame) {
  if (!sent_->begin()) return sent_->finish();
  frame = frame.subspan(1); // ERL_PASS_THROUGH
  auto const control = etf::take_from_ei(frame);
  auto const message = frame.empty() ? etf::term() : etf::take_from_ei(frame);
  if (core_.send_signal(peer_.text(), control, message) == node::send_status::dropped) return refuse_sends();
  access_->node.peers.note_sent(peer_);
}

bool channel::has_room_for(std::size_t frame_bytes) {
  auto const* const wire = core_.connection(connection_);
  if (wire == nullptr) return true;
  auto buffer = send_buffer::of(peer_socket_);
  if (buffer.used < std::exchange(peer_socket_bytes_, buffer.used)) sent_->note_progress();
  buffer.used += wire->out().bytes();
  return buffer.has_room_for(frame_bytes);
}

void channel::await_room(std::size_t frame_bytes) {
  sending_ = sending::awaits_room;
  sent_->note_behind();
  core_.spawn([weak = weak_from_this(), frame_bytes](node::self me) -> node::task<> {
    for (auto pause = room_pause_min;; pause = std::min(2 * pause, room_pause_max)) {
      co_await me.sleep(pause);
      auto const self = weak.lock();
      if (!self || !self->is_up_) co_return;
      if (!self->has_room_for(frame_bytes)) continue;
      self->sending_ = sending::nothing;
      co_return self->send_frames();
    }
  });
}

channel::writes channel::take_back() {
  auto done = sent_->direct().take_back();
  if (done.signals > 0 && is_up_) access_->node.peers.note_sent(peer_);
  return done;
}

void channel::node_wrote(progress made) {
  if (made == progress::some) return sent_->note_progress();
  if (sending_ != sending::writes) return;
  if (made == progress::failed) return refuse_sends();
  sending_ = sending::nothing;
  sent_->finish();
  await_program();
}

// The program's sends fail from now on, and it can still read.
void channel::refuse_sends() {
  sending_ = sending::failed;
  sent_->direct().close();
  ::shutdown(socket_.number(), SHUT_RD);
  sent_->wake_sender();
  // A sender that polls wakes when its ticks are gone.
  std::array<std::uint8_t, first_read_bytes> unread{};
  while (::recv(socket_.number(), unread.data(), unread.size(), MSG_DONTWAIT) > 0) continue;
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
    if (write_some(socket_.number(), to_program_) >= 0) continue;
    if (errno == EAGAIN) return false;
    to_program_ = dist::outbox({.high_mark = waiting_bytes_max}); // The program has closed it.
  }
  return true;
}

void channel::hold(bool held) {
  if (is_up_ && std::exchange(is_held_, held) != held) core_.hold_peer(peer_.text(), held);
}

void channel::disconnect() {
  is_closing_ = true;
  refuse_sends();
  hold(false);
  core_.spawn(
      [weak = weak_from_this(), peer = peer_, &peers = access_->node.peers](node::self me) -> node::task<> {
        co_await peers.flush(me, peer);
        if (auto const self = weak.lock(); self && self->is_up_)
          me.node().disconnect(peer.text(), "disconnect");
      });
}

// The program reads the remaining messages before the end.
void channel::peer_lost() {
  is_up_ = false;
  if (!socket_.is_open()) return;
  refuse_sends();
  write_program();
}

} // namespace remora::relink
