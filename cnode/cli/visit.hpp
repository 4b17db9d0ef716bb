// One visit of a client command: joins a node as a short-lived hidden one, asks, leaves. And how commands say
// what came of it.
#pragma once

#include "base/result.hpp"
#include "cli/client.hpp"
#include "cli/exit_code.hpp"
#include "etf/term.hpp"
#include "io/asio.hpp"
#include "io/event.hpp"
#include "node/process.hpp"

#include <cstdint>
#include <functional>
#include <optional>
#include <string>

namespace remora::cli {

void print_line(std::string const& text);
// As text or, with --json, as JSON. What is not printed whole is no success, and is said.
int print_term(client_options const& o, etf::view term);
int refused(std::string const& why, exit_code code = exit_failed);
base::duration timeout_of(client_options const& o);
// Without a node: runs it to its end, or for as long as --timeout says; false: it took longer.
bool run_for(client_options const& o, std::function<io::asio::awaitable<void>()> const& work);
std::string why_failed(std::string const& what, etf::view reason);
// Whether a remote call failed because the function raised this error.
bool is_raised(etf::view reason, std::string_view error);
bool is_undefined(etf::view reason); // of a failed rpc: there is no such function

// Of this user on this machine, when no node is named: `node` and the port in `o` are filled in. The error is a sentence.
base::result<void, std::string> find_node_here(client_options& o, std::string& node);

// What commands ask a node: whether it is there, as net_adm:ping/1; and its door (door/contract.hpp).
node::task<node::call_result> ask_presence(node::self me, client_options const& o, std::string const& node);
node::task<node::call_result> ask_door(node::self me, client_options const& o, std::string const& node,
                                       etf::term request);
std::optional<etf::view> value_of(node::call_result const& answer); // {ok, Value}

// A visit that asks the door as its owner does. What `say` answers is the exit code.
int ask_as_owner(client_options const& o, std::string const& node, etf::term const& request,
                 base::duration time, std::function<int(node::call_result const&)> const& say);

class visit {
public:
  visit(client_options const& o, std::string node) : options_(o), node_(std::move(node)) {}

  // Hears why there is no connection, a sentence, where it is not to be printed.
  void on_failure(std::function<void(std::string const& why)> told) { failed_ = std::move(told); }
  // The node's VM has just accepted the cookie, so a failure does not blame it.
  void trust_cookie() { is_cookie_trusted_ = true; }
  // If TLS fails because of an expiry, it tries the node's UNIX socket for commands (io/owner_socket.hpp).
  void outlast_expiry() { outlasts_expiry_ = true; }
  // What `work` answers is the exit code; without a connection it is never asked, and why is said.
  int run(std::function<node::task<int>(node::self)> const& work, exit_code interrupted = exit_failed);

  enum class failure : std::uint8_t {
    other,
    unanswered, // The port closed the connection before its first byte.
    needs_tls,  // The node speaks TLS, and this command does not.
    refused,    // The node answered the TLS handshake, and one side refused the other.
    expired,    // The same, because a certificate or a revocation list has expired.
  };
  failure cause() const { return cause_; }
  // The refusal that outlast_expiry() has got around, or an empty text.
  std::string const& outlasted() const { return outlasted_; }

private:
  int attempt(std::function<node::task<int>(node::self)> const& work, exit_code interrupted,
              bool by_owner_socket);
  void hear(io::event const& e);
  std::string no_connection() const;

  client_options const& options_;
  std::string node_;
  std::string own_host_; // In the name of this command.
  std::string why_;      // It is only shown, and `unreached_` decides.
  node::no_connection unreached_{};
  std::function<void(std::string const&)> failed_{};
  std::string outlasted_;
  failure cause_ = failure::other;
  bool outlasts_expiry_ = false;
  bool has_tried_ = false; // Its options were valid, so it has dialled.
  bool connected_ = false;
  bool over_tls_ = false;
  bool is_cookie_trusted_ = false;
};

// Returns nothing unless the node is a VM that has, or has had, a companion.
node::task<std::optional<std::string>> companion_of(node::self me, client_options const& o, std::string node);
// The native services of a companion's VM (face/services.hpp). The list is empty for any other remora node.
node::task<etf::term> services_of_companion(node::self me, client_options const& o, std::string node);
// The options that reach a VM's companion. A given --port is the VM's.
client_options options_for_companion(client_options o, std::string const& companion);
// Visits the node, or its companion if it is a VM. `node` has the companion's name by the time that `work` runs.
// A VM that has a process named `own_service` answers for itself.
int visit_companion(client_options const& o, std::string& node,
                    std::function<node::task<int>(node::self)> const& work,
                    exit_code interrupted = exit_failed, std::string const& own_service = {});
std::string lacks_companion(std::string const& node);

} // namespace remora::cli
