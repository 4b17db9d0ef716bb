// Carries one connection's signals between the node and the descriptor on which the program calls ei. Each direction
// stops reading while its receiver is behind. It runs on the node's thread.
#pragma once

#include "c_api/node.hpp"
#include "io/driver.hpp"
#include "relink/local_socket.hpp"
#include "relink/send_queue.hpp"

namespace remora::relink {

struct node_access {
  remora_node& node;
  io::asio::io_context& context;
  io::driver& driver;
  std::function<void(std::function<void()> const&)> enter; // Runs a handler as a step of the node.
};

class channel final : public io::guest_writer, public std::enable_shared_from_this<channel> {
public:
  channel(std::shared_ptr<node_access const> access, etf::atom peer, ErlConnect const& about);

  ErlConnect const& about() const { return about_; }
  bool is_up() const { return is_up_; }
  bool is_open() const { return socket_.is_open(); }
  bool has_messages() const { return !to_program_.empty(); }
  bool is_closing() { return is_closing_ || (socket_.is_open() && socket_.is_hung_up()); }

  int open();                                                  // Returns the program's descriptor.
  void deliver(etf::view control, dist::signal const& signal); // write_program() has to follow.
  void write_program();
  void take_written(); // Sends what the program has handed over, and counts what it has written itself.
  void peer_lost();

  void lend(io::stream& lent) override { sent_->direct().lend(lent); }
  writes take_back() override;
  bool has_written() override { return sent_->direct().has_written(); }
  void node_wrote(progress made) override;

private:
  enum class sending : std::uint8_t { nothing, awaits_room, writes, failed };

  void await_program();
  bool receive();
  void send_frames();
  void send_frame(base::bytes_view frame);
  bool has_room_for(std::size_t frame_bytes);
  void await_room(std::size_t frame_bytes);
  void refuse_sends();
  bool write_what_fits();
  void hold(bool held);
  void disconnect();

  std::shared_ptr<node_access const> access_;
  node::core& core_;
  etf::atom peer_;
  ErlConnect about_;
  local_socket socket_;
  std::shared_ptr<send_queue> sent_;
  node::connection_id connection_ = 0;
  int peer_socket_ = -1;
  std::size_t peer_socket_bytes_ = 0; // In its send buffer, when that was last asked.
  sending sending_ = sending::nothing;
  base::buffer from_program_;
  dist::outbox to_program_;
  bool is_up_ = true;
  bool is_closing_ = false;
  bool is_awaiting_program_ = false;
  bool is_held_ = false;
  bool is_writing_ = false;
};

} // namespace remora::relink
