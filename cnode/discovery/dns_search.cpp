#include "discovery/dns_search.hpp"

#include "base/check.hpp"

#include <algorithm>
#include <utility>

namespace remora::discovery {

dns_search::dns_search(std::string const& name, std::vector<record> kinds, resolv_conf conf)
    : conf_(std::move(conf)), names_(search_names(name, conf_)), kinds_(std::move(kinds)) {
  base::check(!names_.empty() && !kinds_.empty() && !conf_.servers.empty(),
              "dns: a search has a name, a kind of record and a server");
}

std::vector<dns_search::send> dns_search::advance(base::time_point now) {
  if (tried_ == 0) begin_next_name(now);
  for (auto& q : queries_)
    if (q.at == state::open && now >= expiry(q)) q.at = state::failed;
  query_next_servers(now);
  choose_next_step(now);
  query_next_servers(now); // A new name does not wait for a server that is silent about an earlier one.

  std::vector<send> out;
  for (query_id id = 0; id < queries_.size() && !result_; ++id) {
    auto& q = queries_[id];
    if (q.at != state::open || now < q.send_at) continue;
    out.push_back({id, conf_.servers[q.server], names_[q.name].name, q.kind});
    // One early retransmission, so that a lost datagram does not cost a whole timeout.
    bool const is_early = now == q.begun && conf_.attempts > 1 && conf_.timeout > 2 * hedge_delay;
    q.send_at = q.begun + (is_early ? hedge_delay : conf_.timeout * ((now - q.begun) / conf_.timeout + 1));
  }
  return out;
}

void dns_search::replied(query_id id, bool has_records, base::time_point now) {
  if (!is_open(id)) return;
  settle(queries_[id], has_records ? state::found : state::no_records);
  if (has_records && queries_[id].kind == kinds_.front() && !finish_by_) finish_by_ = now + hedge_delay;
}

void dns_search::failed(query_id id, cause why, base::time_point now) {
  if (!is_open(id)) return;
  auto& q = queries_[id];
  q.why = why;
  if (why == cause::no_such_name) return settle(q, state::no_name);
  q.send_at = now;
  if (q.hedge_at) q.hedge_at = now;
  if (++q.failures >= conf_.attempts) q.at = state::failed;
}

std::optional<base::time_point> dns_search::next_deadline() const {
  auto out = finish_by_;
  for (auto const& q : queries_) {
    if (q.at == state::open) out = base::earliest(out, std::optional(std::min(q.send_at, expiry(q))));
    out = base::earliest(out, q.hedge_at);
  }
  return out;
}

void dns_search::begin_next_name(base::time_point now) {
  for (auto const kind : kinds_) begin_query(tried_, 0, kind, now);
  ++tried_;
}

void dns_search::begin_query(std::size_t name, std::size_t server, record kind, base::time_point now) {
  query q{.name = name, .server = server, .kind = kind, .begun = now, .send_at = now};
  bool const is_silent = std::ranges::any_of(queries_, [&](query const& other) {
    return other.server == server && other.kind == kind && other.at == state::open;
  });
  if (server + 1 < conf_.servers.size())
    q.hedge_at = is_silent ? now : now + std::min(hedge_delay, conf_.timeout);
  queries_.push_back(q);
}

// What later servers say about the same question no longer matters.
void dns_search::settle(query& q, state at) {
  q.at = at;
  for (auto& other : queries_) {
    if (other.name != q.name || other.kind != q.kind) continue;
    other.hedge_at.reset();
    if (other.server > q.server && other.at == state::open) other.at = state::superseded;
  }
}

void dns_search::query_next_servers(base::time_point now) {
  for (query_id id = 0; id < queries_.size(); ++id) { // The vector grows meanwhile.
    auto const q = queries_[id];
    if (!q.hedge_at || now < *q.hedge_at) continue;
    queries_[id].hedge_at.reset();
    begin_query(q.name, q.server + 1, q.kind, now);
  }
}

void dns_search::choose_next_step(base::time_point now) {
  if (finish_if_found(now)) return;
  auto const& last = verdict(tried_ - 1);
  if (last.at == state::open) return;
  if (!has_next_name()) return finish_without_records();
  auto const next = names_.begin() + static_cast<std::ptrdiff_t>(tried_);
  auto const given = std::ranges::find_if(next, names_.end(), &search_name::is_as_given);
  if (last.at == state::failed && last.why != cause::server_failure && given != names_.end())
    std::rotate(next, given, given + 1);
  begin_next_name(now);
}

// Two names in a row without any reply mean that the servers are down, and not that a domain is.
bool dns_search::has_next_name() const {
  auto const is_unanswered = [&](std::size_t name) {
    auto const& q = verdict(name);
    return q.at == state::failed && (q.why == cause::timeout || q.why == cause::network);
  };
  return tried_ < names_.size() && !(tried_ > 1 && is_unanswered(tried_ - 1) && is_unanswered(tried_ - 2));
}

// True if some name has records, even if the result still waits for another kind.
bool dns_search::finish_if_found(base::time_point now) {
  std::size_t name = 0;
  while (name < tried_ && verdict(name).at != state::found) ++name;
  if (name == tried_) return false;
  outcome out;
  for (auto const kind : kinds_) {
    auto const& q = best(name, kind);
    if (q.at == state::open && (!finish_by_ || now < *finish_by_)) return true;
    if (q.at == state::found) out.found_by.push_back(static_cast<query_id>(&q - queries_.data()));
  }
  result_ = std::move(out);
  return true;
}

// A name with enough dots is most likely meant as given, so its outcome is the one to report.
void dns_search::finish_without_records() {
  auto const* chosen = &verdict(0);
  if (!names_.front().is_as_given)
    for (std::size_t name = 1; name < tried_; ++name) {
      auto const& q = verdict(name);
      if (chosen->at == state::no_name || q.at == state::no_records) chosen = &q;
    }
  if (chosen->at == state::no_records) {
    result_ = outcome{};
  } else if (std::ranges::none_of(queries_, [](query const& q) { return q.at == state::open; })) {
    result_ = outcome{.failure = chosen->why, .server = conf_.servers[chosen->server]};
  }
}

// Among failures the last server's counts.
dns_search::query const& dns_search::best(std::size_t name, record kind) const {
  auto const matches = [&](query const& q) { return q.name == name && q.kind == kind; };
  auto out = std::ranges::find_if(queries_, matches);
  base::check(out != queries_.end(), "dns: a name that was tried has a query of each kind");
  for (auto q = out; q != queries_.end(); ++q)
    if (matches(*q) && q->at <= out->at) out = q;
  return *out;
}

// The preferred kind speaks for the name, unless another has records, or may still get some for a name that exists.
dns_search::query const& dns_search::verdict(std::size_t name) const {
  auto const* out = &best(name, kinds_.front());
  for (auto const kind : kinds_) {
    auto const& q = best(name, kind);
    bool const may_follow = q.at == state::open && (out->at == state::no_records || out->at == state::failed);
    if (out->at != state::found && (q.at == state::found || may_follow)) out = &q;
  }
  return *out;
}

} // namespace remora::discovery
