#include "relink/direct_writer.hpp"

#include "dist/flags.hpp"
#include "etf/ei.hpp"
#include "etf/invalid_term.hpp"

#include <array>
#include <csignal>
#include <linux/sock_diag.h>
#include <poll.h>
#include <sys/socket.h>

namespace remora::relink {

namespace {

constexpr std::size_t head_bytes = 5;       // The length, and ERL_PASS_THROUGH.
constexpr std::size_t segment_bytes = 2048; // The kernel charges less than this for a segment's bookkeeping.

std::size_t charge_for(std::size_t frame_bytes) { return frame_bytes + frame_bytes / 4 + segment_bytes; }

base::bytes_view view_of(iovec const& part) {
  return {static_cast<std::uint8_t const*>(part.iov_base), part.iov_len};
}

// OpenSSL calls write(), whose SIGPIPE must not reach the program.
void write_records(io::stream& to, dist::outbox& from) {
  sigset_t pipe;
  sigset_t before;
  sigemptyset(&pipe);
  sigaddset(&pipe, SIGPIPE);
  pthread_sigmask(SIG_BLOCK, &pipe, &before);
  std::vector<io::asio::const_buffer> parts;
  for (auto const part : from.gather()) parts.emplace_back(part.data(), part.size());
  io::error_code ec;
  from.written(to.write_some(parts, ec));
  timespec const no_wait{};
  if (ec == io::asio::error::broken_pipe) sigtimedwait(&pipe, nullptr, &no_wait);
  pthread_sigmask(SIG_SETMASK, &before, nullptr);
}

} // namespace

send_buffer send_buffer::of(int socket) {
  // The kernel grows a full buffer only for a sender that has waited for room.
  pollfd wanted{.fd = socket, .events = POLLOUT, .revents = 0};
  ::poll(&wanted, 1, 0);
  std::array<std::uint32_t, SK_MEMINFO_VARS> memory{};
  ::socklen_t length = sizeof memory;
  ::getsockopt(socket, SOL_SOCKET, SO_MEMINFO, memory.data(), &length); // After a failure, all fits.
  return {.size = memory[SK_MEMINFO_SNDBUF], .used = memory[SK_MEMINFO_WMEM_QUEUED]};
}

bool send_buffer::has_room_for(std::size_t frame_bytes) const {
  return used <= size / 8 || used + charge_for(frame_bytes) <= size;
}

ssize_t write_some(int socket, dist::outbox& from) {
  std::array<iovec, dist::outbox::parts_max> parts; // NOLINT(cppcoreguidelines-pro-type-member-init)
  msghdr message{};
  message.msg_iov = parts.data();
  for (auto const part : from.gather())
    parts[message.msg_iovlen++] = {const_cast<std::uint8_t*>(part.data()), part.size()};
  auto const count = ::sendmsg(socket, &message, MSG_DONTWAIT | MSG_NOSIGNAL);
  if (count > 0) from.written(static_cast<std::size_t>(count));
  return count;
}

// Fragments would let other senders pass, and there are none.
direct_writer::direct_writer(std::uint64_t peer_flags, std::size_t frame_bytes_max)
    : frame_bytes_max_(frame_bytes_max) {
  out_.open((peer_flags & dist::flag::fragments) != 0 ? dist::flag::dist_hdr_atom_cache : peer_flags);
}

// ei gives the control message and the message as two parts.
direct_writer::written direct_writer::write(std::span<iovec const> frame) {
  if (frame.size() != 2 || frame[0].iov_len <= head_bytes) return written::nothing;
  auto const size = frame[0].iov_len + frame[1].iov_len;
  std::unique_lock hold(lock_);
  if (stream_ == nullptr || size > frame_bytes_max_) return written::nothing;
  hold.unlock(); // The node does not wait for the validation.
  auto head = view_of(frame[0]).subspan(head_bytes);
  auto body = view_of(frame[1]);
  try {
    auto const control = etf::take_from_ei(head);
    auto const message = etf::take_from_ei(body);
    hold.lock();
    if (stream_ == nullptr || !head.empty() || !reserve(size)) return written::nothing;
    out_.push(0, etf::view(control).bytes(), message);
  } catch (etf::invalid_term const&) {
    return written::nothing;
  }
  return write_pushed();
}

bool direct_writer::reserve(std::size_t frame_bytes) {
  if (buffer_.used + charge_for(frame_bytes) > buffer_.size)
    buffer_ = send_buffer::of(stream_->socket().native_handle());
  if (!buffer_.has_room_for(frame_bytes)) return false;
  buffer_.used += charge_for(frame_bytes);
  return true;
}

direct_writer::written direct_writer::write_pushed() {
  has_written_ = true;
  auto const size = out_.bytes();
  if (stream_->is_plain())
    write_some(stream_->socket().native_handle(), out_);
  else
    write_records(*stream_, out_);
  auto rest = take_pushed();
  ++writes_.signals;
  writes_.bytes += size - rest.size();
  if (rest.empty()) return written::all;
  writes_.unwritten = std::move(rest);
  stream_ = nullptr;
  return written::part;
}

base::buffer direct_writer::take_pushed() {
  base::buffer rest;
  if (out_.empty()) return rest;
  for (auto const part : out_.gather()) rest.append(part);
  out_.written(rest.size());
  return rest;
}

void direct_writer::lend(io::stream& lent) {
  std::lock_guard const hold(lock_);
  if (!is_closed_) stream_ = &lent;
  buffer_ = {};
}

io::guest_writer::writes direct_writer::take_back() {
  std::lock_guard const hold(lock_);
  stream_ = nullptr;
  return std::exchange(writes_, {});
}

void direct_writer::close() {
  std::lock_guard const hold(lock_);
  is_closed_ = true;
  stream_ = nullptr;
}

} // namespace remora::relink
