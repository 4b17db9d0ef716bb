// Looks things up for discovery: each question of the core becomes a look-up that runs beside all others, and
// ends early when it is forgotten. Files are read by the worker; the rest waits without a thread.
//
//   io::lookups ask(context, files, {.own_host = "10.0.0.7"}, {.answered = .., .changed = .., .packet = ..});
//   ask.begin(id, question, servers);
//   ask.forget(id);
//
// What is told comes later, never from within begin().
#pragma once

#include "discovery/types.hpp"
#include "io/dns.hpp"
#include "io/listeners.hpp"
#include "io/worker.hpp"

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

namespace remora::io {

struct lookup_options {
  std::string own_host{};         // its epmd is asked on this machine, however it is called elsewhere
  std::uint16_t epmd_port = 4369; // on every host
  users allowed_users{};          // whose listeners this machine's epmd may lead to
  dns_turns* turns = nullptr;     // of all look-ups of this node
  host_finder const* first = nullptr;
  std::size_t document_bytes_max = discovery::limits{}.document_bytes_max;
  std::size_t file_bytes_max = discovery::limits{}.file_bytes_max;
};

class lookups {
public:
  struct listeners {
    std::function<void(discovery::question_id, discovery::answer)> answered;
    std::function<void(discovery::question_id)> changed;
    std::function<void(discovery::question_id, std::string bytes, std::string from)> packet;
  };

  lookups(asio::io_context& context, worker& files, lookup_options options, listeners told);
  lookups(lookups const&) = delete;
  lookups& operator=(lookups const&) = delete;
  ~lookups();

  // `dns_servers` as dns_options has them. list_by_app is not for here.
  void begin(discovery::question_id id, discovery::question const& what,
             std::vector<std::string> dns_servers);
  void forget(discovery::question_id id); // nothing is told of it any more
  void send(discovery::question_id group, std::string const& bytes);
  // False: this machine's epmd has listed it, and what listens on the port is of no allowed user.
  bool may_dial(std::uint16_t port) const;
  std::size_t running() const { return running_.size(); } // and not yet ended ones that are forgotten

private:
  struct lookup;
  asio::awaitable<discovery::answer> find(discovery::question_id id, discovery::question what,
                                          std::vector<std::string> dns_servers);
  void join(discovery::question_id id, discovery::join_group const& q);
  void ended(discovery::question_id id, std::exception_ptr const& problem, discovery::answer answer);
  void fail_later(discovery::question_id id, discovery::cause why, std::string text);

  asio::io_context& context_;
  worker& files_;
  lookup_options options_;
  listeners told_;
  std::map<discovery::question_id, std::shared_ptr<lookup>> running_;
  bool lists_here_ = false; // this machine's epmd has been asked for its names
};

// Where a Kubernetes source names no server: that of the pod's service account, with its token, authority
// and, where none is given, namespace. Does nothing outside of a pod.
void fill_in_service_account(discovery::options& o);
void fill_in_api_access(discovery::kubernetes& k); // The same for one source.

std::int64_t unix_ms(); // the wall clock

} // namespace remora::io
