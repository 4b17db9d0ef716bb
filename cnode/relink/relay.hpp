// The node of one ei_cnode. It owns the real connections, and hands the program a channel for each. Except for the
// constructor, the destructor and node(), its functions run on the node's thread.
#pragma once

#include "c_api/lifecycle.hpp"
#include "relink/channel.hpp"

#include <deque>
#include <map>
#include <vector>

namespace remora::relink {

std::optional<io::tcp::endpoint> listening_address(int descriptor); // Of a listening TCP socket.

class relay {
public:
  explicit relay(cli::settings const& settings);
  relay(relay const&) = delete;
  relay& operator=(relay const&) = delete;
  ~relay() { remora_stop(node()); }

  remora_node* node() const { return node_.get(); }
  bool is_idle() const;

  // Takes over a listening socket, unless it has already. The descriptor is then readable while a peer waits for accept().
  void listen(int listener);
  bool is_listening() { return listener_.is_open() && !listener_.is_hung_up(); }
  // These return the program's descriptor, or ERL_ERROR. `why` gets the word of node::no_connection.
  int accept(ErlConnect* about);
  node::task<int> connect(node::self me, etf::atom peer, c_api::deadline until, std::string& why);
  node::task<int> connect_to_port(node::self me, std::string host, std::uint16_t port, c_api::deadline until,
                                  std::string& why);

private:
  using channel_ptr = std::shared_ptr<channel>;
  bool divert(etf::atom const& peer, dist::signal const& signal);
  node::task<> dial(node::self me, etf::atom peer, c_api::deadline until, std::string& why);
  void peer_up(std::string const& name, std::string const& dialled_as);
  void peer_down(std::string const& name);
  int hand_over(channel_ptr const& next);
  void update_listener();
  void stop_listening();

  c_api::node_ptr node_;
  runtime::parts& parts_;
  std::shared_ptr<node_access const> access_; // Each channel shares it.
  std::map<etf::atom, channel_ptr> connected_;
  std::map<etf::atom, etf::atom> addresses_; // HOST:PORT of the connected peers that were dialled so.
  std::deque<channel_ptr> unaccepted_;
  std::vector<channel_ptr> unwritten_; // They have got messages in this step.
  c_api::step_end writing_;
  std::set<etf::atom> dialled_; // accept() must not take these from connect().
  local_socket listener_;
  int program_listener_ = -1;
  ::ino_t program_listener_inode_ = 0;
  bool is_listener_readable_ = false;
};

} // namespace remora::relink
