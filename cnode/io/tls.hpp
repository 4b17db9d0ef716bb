// TLS of the distribution: certificates and authorities from their files, and the handshake that comes before the node
// hears of a connection. Both sides prove who they are (dist/tls_options.hpp); of a peer that is dialled the host has
// to be in its certificate.
//
//   io::tls t(context, files, options, peers, told);
//   if (auto const wrong = t.begin(); !wrong.empty()) ..          reads the files, and watches them from now on
//   auto const greeting = t.accept(std::move(socket));            or dial(socket, "app@db1")
//
// When a file changes, all are read again. New connections use them, and open ones stay. Files that cannot be used cause
// a warning and change nothing. The node also warns before a certificate of its own chains expires.
//
// The cancellation of the awaiting coroutine ends a handshake and closes its socket.
#pragma once

#include "dist/failure_cause.hpp"
#include "dist/proved_names.hpp"
#include "dist/tls_options.hpp"
#include "io/event.hpp"
#include "io/file_poll.hpp"
#include "io/stream.hpp"
#include "io/tls_context.hpp"
#include "io/tls_expiry.hpp"
#include "io/worker.hpp"
#include "otp/otp.hpp"

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>

namespace remora::io {

class tls {
public:
  tls(asio::io_context& context, worker& files, dist::tls_options options, tls_peers peers,
      std::function<void(event const&)> told);
  tls(tls const&) = delete;
  tls& operator=(tls const&) = delete;
  ~tls();

  std::string begin(); // a sentence when it cannot
  void reload();       // reads the files again, as it does when they change

  struct greeted {
    std::optional<io::stream> stream; // none: `error` says why
    dist::proved_names proved{};      // by the other side
    std::string error{};
    dist::shown_chain chain{};
    dist::name_check check_name{};     // Of a node that was dialled as @HOST, whose name is not known yet.
    bool is_closed_unanswered = false; // The peer closed the connection before its first byte.
    dist::failure_cause cause{};
  };
  asio::awaitable<greeted> accept(tcp::socket socket);
  asio::awaitable<greeted> dial(tcp::socket socket, std::string node);

  otp::about::certificate own_certificate() const; // The one that expires first.
  struct failure {
    std::string text;
    dist::failure_cause cause{};
  };
  // A peer's alert does not say which certificate it refuses, so this adds the one of ours that has expired.
  // If this node has refused a certificate that it has itself, this adds its file.
  // `ssl` is given for an error of the handshake.
  failure explain(error_code const& ec, bool is_server, SSL* ssl = nullptr) const;

private:
  friend base::result<expiry, std::string> own_expiry(dist::tls_options const& options, tls_peers peers);

  struct contexts {
    tls_context server;
    tls_context client;
    // These count for any peer, because they explain a refusal that has happened.
    expiry of_server;
    expiry of_client;
    expiry first; // Of both sides, for the peers that this node expects.
  };
  using made = base::result<std::shared_ptr<contexts>, std::string>;

  static made make_contexts(dist::tls_options const& o, tls_peers peers);
  asio::awaitable<greeted> greet(tcp::socket socket, ssl_ptr ssl,
                                 std::string dialled); // Empty when accepting.
  asio::awaitable<void> renew();
  asio::awaitable<void> check_periodically();
  void warn_of_end();

  asio::io_context& context_;
  worker& files_;
  dist::tls_options options_;
  tls_peers peers_;
  std::function<void(event const&)> told_;
  contexts now_used_;
  std::optional<int> warned_; // of so many days
  std::string file_problem_;  // Why the files could not be used when they were last read.
  std::optional<file_poll> poll_;
  std::shared_ptr<asio::steady_timer> pause_; // outlives this, as its last word may
};

// Whether peers with these options would refuse an expired certificate.
inline bool verifies_peers(dist::tls_options const& options) {
  return options.server.verifies || options.client.verifies;
}
// The hosts in the certificate that a node with these options shows when it dials. Empty if it cannot be read.
std::vector<std::string> own_hosts(dist::tls_options const& options);
// Of both sides of a node with these options. The error is a sentence.
base::result<expiry, std::string> own_expiry(dist::tls_options const& options, tls_peers peers);

} // namespace remora::io
