// Carries one connection's signals between the node and the descriptor on which the program calls ei. Each direction
// stops reading while its receiver is behind. It runs on the node's thread.
#pragma once

#include "c_api/node.hpp"
#include "relink/local_socket.hpp"
#include "relink/send_queue.hpp"

namespace remora::relink {

struct node_access {
  remora_node& node;
  io::asio::io_context& context;
  std::function<void(std::function<void()> const&)> enter; // Runs a handler as a step of the node.
};

class channel : public std::enable_shared_from_this<channel> {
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
  void take_written(); // Sends all that the program has written, even if the peer is behind.
  void peer_lost();

private:
  void await_program();
  void read_program();
  void report_peer();
  void send_frames();
  bool write_what_fits();
  void hold(bool held);
  void disconnect();

  std::shared_ptr<node_access const> access_;
  node::core& core_;
  etf::atom peer_;
  ErlConnect about_;
  local_socket socket_;
  std::shared_ptr<send_queue> sent_;
  base::buffer from_program_;
  dist::outbox to_program_;
  bool is_up_ = true;
  bool is_closing_ = false;
  bool is_busy_ = false;
  bool is_held_ = false;
  bool is_writing_ = false;
};

} // namespace remora::relink
