// Carries the node: sockets, timers and lookups on one side, node::core on the other. It decides nothing: it
// reads, hands in, carries out what the core asks for, and sleeps until the core's next deadline.
#pragma once

#include "dist/kind.hpp"
#include "io/dns.hpp"
#include "io/epmd.hpp"
#include "io/guest_writer.hpp"
#include "io/standby_writer.hpp"
#include "io/stream.hpp"
#include "io/tls.hpp"
#include "node/core.hpp"

#include <boost/unordered/unordered_flat_map.hpp>

#include <deque>
#include <functional>
#include <list>
#include <memory>
#include <optional>
#include <string>

namespace remora::io {

struct driver_options {
  std::uint16_t epmd_port = 4369;
  std::optional<std::uint16_t> peer_port; // without epmd: every node listens on this port
  base::duration busy_wait{};             // how long to look for what is known to follow before sleeping
  base::duration setup_time = std::chrono::seconds(7);
  dns_options dns{};                   // for the hosts of peers
  dist::kind kind{};                   // only nodes that say the same are dialled
  std::vector<std::string> any_kind{}; // and these, whatever they say
  // Asked when something on this machine accepts at that port; false: it is not to be spoken to.
  std::function<bool(std::uint16_t port)> may_dial{};
  io::tls* tls = nullptr;           // all connections are made by it, in both directions
  std::size_t greetings_max = 1024; // TLS handshakes of those who connect, at the same time
  std::uint16_t companion_port = 0; // See runtime_options.
  std::optional<asio::ip::address> source{};
  // What to send after this node's name to a node of this machine (node::command_pass).
  std::function<std::string(std::string const& node, std::uint16_t port)> pass_for{};
  bool dials_owner_socket = false; // See runtime_options.
};

// Where a node listens in a cluster without epmd.
std::uint16_t fixed_port_of(std::string_view node, std::uint16_t port, std::uint16_t companion_port);

class driver {
public:
  // `told` hears the effects that only tell.
  driver(asio::io_context& context, node::core& core, driver_options options,
         std::function<void(node::effect const&)> told);
  driver(driver const&) = delete;
  driver& operator=(driver const&) = delete;

  void serve(tcp::acceptor acceptor);   // accepts from now on
  void serve_owner(tcp::socket socket); // Takes a connection from the owner's socket.
  void settle(); // after the core was touched from outside: carries out, flushes, arms the timer
  // Of one node of this machine: nobody is asked for it any more. With an address, its host is not resolved.
  void know_port(std::string node, std::uint16_t port, std::optional<asio::ip::address> address = {});
  void stop(); // accepts nothing more; open sessions are for the core to hang up
  bool idle() const { return sessions_.empty(); }
  std::optional<base::duration> round_trip(node::connection_id id) const; // as the kernel measures it
  // Returns the connection's socket, which is open for as long as its peer is up, or -1.
  int admit_guest(node::connection_id id, std::weak_ptr<guest_writer> guest);
  void flush_id(node::connection_id id);

private:
  struct session;
  using session_ptr = std::shared_ptr<session>;

  // A TLS handshake that somebody else has begun.
  struct greeting {
    std::string origin;
    asio::steady_timer* limit;
  };

  struct loss {
    std::string node;
    base::time_point at;
  };

  asio::awaitable<void> accept_loop();
  asio::awaitable<void> greet(tcp::socket socket);
  bool evict_greeting();
  void take(tls::greeted made, std::vector<std::uint8_t> const& from);
  asio::awaitable<void> dial(node::connection_id id, std::string node, std::uint16_t given_port);
  asio::awaitable<void> reach(node::connection_id id, std::string node, std::uint16_t given_port);
  void reach_by_owner_socket(node::connection_id id, std::string const& node, std::uint16_t port);
  asio::awaitable<lookup_result> find(std::string node, std::uint16_t given_port);
  asio::awaitable<void> read_loop(session_ptr s);
  asio::awaitable<void> write_when_ready(session_ptr s);
  asio::awaitable<void> await_end(session_ptr s, error_code end);
  asio::awaitable<tls::greeted> secure(tcp::socket socket, std::string node);
  void note_loss(std::string const& node);
  node::no_connection explain_unanswered(std::string const& node, std::uint16_t port) const;
  void report_closed(session const& s, error_code const& ec);
  session_ptr open(node::connection_id id, io::stream stream);
  bool read_soon(session& s);
  void flush(session& s);
  void write_what_fits(session& s);
  void retry_write_later(session& s);
  void take_from_guest(session& s);
  io::stream* find_stream(node::connection_id id);
  void end_unread(session& s, std::string why);
  void hang_up(node::connection_id id);
  void part(session& s);
  void finish(session& s);
  void carry_out(node::effect& e);
  void check_outputs();
  void arm();

  asio::io_context& context_;
  node::core& core_;
  driver_options options_;
  std::function<void(node::effect const&)> told_;
  std::pair<std::string, std::uint16_t> known_{};
  std::optional<asio::ip::address> known_address_{};
  std::optional<tcp::acceptor> acceptor_;
  boost::unordered_flat_map<node::connection_id, session_ptr> sessions_;
  boost::unordered_flat_map<node::connection_id, asio::steady_timer*> dials_; // until there is a session
  std::list<greeting> greetings_;                                             // the oldest first
  std::deque<loss> losses_; // The latest peers that were lost, the oldest first.
  asio::steady_timer timer_;
  std::optional<base::time_point> armed_;
  std::optional<base::time_point> next_output_check_; // It is unset while the kernel has nothing to send.
  bool settling_ = false;
  std::uint64_t writes_ = 0;
  standby_writer standby_; // It is last, so that its thread ends before the sockets close.
};

} // namespace remora::io
