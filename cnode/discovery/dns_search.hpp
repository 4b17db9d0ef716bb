// One DNS look-up as a pure state machine: which name goes to which server, when it is sent again, and which reply counts.
//
//   dns_search search("db", {record::a, record::aaaa}, conf);
//   search.advance(now)                send what it returns; call it again after each reply and at next_deadline()
//   search.replied(id, reply, now)     until search.result() has a value
//
// The names and their order are glibc's (res_query.c). The search goes on after a name that does not exist, has no such record or
// gets SERVFAIL. After any other failure the name as given is next. There glibc ends; this goes on with the remaining domains, as
// OTP's inet_res does, unless two names in a row get no reply. A server has `timeout` times `attempts` to reply.
//
// glibc waits out the timeout before it turns to the next server, which is longer than a round of discovery lasts. Here the next
// server is queried after `hedge_delay`, while the earlier query stays open, and the first records win. That a name does not
// exist is the result only when no earlier server can still contradict it.
#pragma once

#include "base/time.hpp"
#include "discovery/resolv_conf.hpp"
#include "discovery/types.hpp"

#include <chrono>
#include <cstddef>
#include <optional>
#include <string>
#include <vector>

namespace remora::discovery {

class dns_search {
public:
  static constexpr base::duration hedge_delay = std::chrono::milliseconds(800);

  using query_id = std::size_t;
  struct send { // A retransmission has the id of the first transmission.
    query_id id;
    std::string server;
    std::string name;
    record kind;
  };
  struct outcome {
    std::optional<cause> failure{}; // None: the name exists, perhaps without such records.
    std::string server{};           // The one that failed.
    std::vector<query_id>
        found_by{}; // The queries whose replies have the records, one for each kind at most.
  };

  // The first of `kinds` is the preferred one: once it has records, the others get only `hedge_delay` more.
  dns_search(std::string const& name, std::vector<record> kinds, resolv_conf conf);

  std::vector<send> advance(base::time_point now);
  void replied(query_id id, bool has_records, base::time_point now);
  void failed(query_id id, cause why, base::time_point now);
  bool is_open(query_id id) const { return queries_.at(id).at == state::open; }
  std::optional<base::time_point> next_deadline() const;
  std::optional<outcome> const& result() const { return result_; }

private:
  // Of several replies about one name, the one that is listed first counts.
  enum class state : std::uint8_t { found, no_records, no_name, open, failed, superseded };
  struct query {
    std::size_t name;
    std::size_t server;
    record kind;
    base::time_point begun;
    base::time_point send_at;
    std::optional<base::time_point> hedge_at{}; // When the next server is queried too.
    state at = state::open;
    cause why = cause::timeout;
    int failures = 0;
  };

  void begin_next_name(base::time_point now);
  void begin_query(std::size_t name, std::size_t server, record kind, base::time_point now);
  void settle(query& q, state at);
  void query_next_servers(base::time_point now);
  void choose_next_step(base::time_point now);
  bool has_next_name() const;
  bool finish_if_found(base::time_point now);
  void finish_without_records();
  query const& best(std::size_t name, record kind) const;
  query const& verdict(std::size_t name) const;
  base::time_point expiry(query const& q) const { return q.begun + conf_.timeout * conf_.attempts; }

  resolv_conf conf_;
  std::vector<search_name> names_;
  std::vector<record> kinds_;
  std::vector<query> queries_;
  std::size_t tried_ = 0; // How many of names_ were begun. The last of them is the current name.
  std::optional<base::time_point> finish_by_{}; // Set when the preferred kind has records.
  std::optional<outcome> result_{};
};

} // namespace remora::discovery
