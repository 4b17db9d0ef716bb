#include "hosts/election.hpp"

#include "base/keyed_hash.hpp"
#include "base/node_name.hpp"
#include "etf/reader.hpp"
#include "hosts/core_host.hpp"
#include "hosts/election_lines.hpp"
#include "hosts/peer_host.hpp"
#include "hosts/postgres_lease.hpp"
#include "raft/lease_client.hpp"
#include "shard/names.hpp"

#include <boost/unordered/unordered_flat_map.hpp>
#include <fmt/format.h>

#include <map>
#include <set>
#include <utility>

namespace remora::hosts {

namespace {

constexpr auto departure_poll = std::chrono::milliseconds(2);
constexpr auto waiting_logged_after = std::chrono::seconds(5); // An ordinary start is over by then.
constexpr int outage_lines_max = 3; // A driver may word each failure differently. The status has the latest.

// Only these can change while the core runs.
bool has_same_state(election_settings const& a, election_settings const& b) {
  return a.state_dir == b.state_dir && a.core.kubernetes_lease == b.core.kubernetes_lease &&
         a.core.postgres_lease == b.core.postgres_lease &&
         a.core.kubernetes_lease_duration == b.core.kubernetes_lease_duration &&
         (!a.state_dir.empty() || raft::chooses_voters(a.core) == raft::chooses_voters(b.core));
}

} // namespace

struct election::shared : peer_host {
  explicit shared(node::core& node)
      : peer_host(node, "remora_election", "remora_raft", "remora_election:init/1") {}

  struct candidate {
    std::string name;
    etf::pid pid;
    etf::reference ref;
    std::uint64_t token = 0;           // while it holds
    bool standing = false;             // not while its VM hangs
    base::time_point promised_until{}; // This is the end of the last lease that holds() has reported.
  };
  struct run : core_host<raft::core, raft::effects> {
    using core_host::core_host;
    hosts::requests<raft::result> requests{};
    std::map<std::uint64_t, candidate> candidates{}; // by owner
    struct by_name_hash {
      std::size_t operator()(std::pair<std::string, etf::pid> const& k) const {
        return base::keyed_hash(base::keyed_hash(std::string_view(k.first)), hash_value(k.second));
      }
    };
    boost::unordered_flat_map<std::pair<std::string, etf::pid>, std::uint64_t, by_name_hash> by_name{};
    boost::unordered_flat_map<etf::reference, std::uint64_t> by_monitor{};
    // Owners whose process may still run, and believe that it holds the name: it is given back when their lease is over.
    std::multimap<base::time_point, std::uint64_t> leases{};
    std::map<std::string, raft::core::holder> led{};
    std::string abstains{};
    std::string lease_problem{};
    bool is_write_problem = false;
    int problem_lines = 0; // These two count from when the lease last worked.
    int wait_lines = 0;
    std::optional<raft::lease_request> at_own_vm{}; // This node's VM is running its statement.
    std::size_t failed_statements = 0;              // So many have failed in a row.
    std::set<std::string> electors{};               // These peers take part in the election.
    std::size_t relayed = 0;         // So many statements have gone to peers, which take turns.
    std::vector<std::string> seen{}; // These are the candidates for bootstrap_expect.
    std::map<std::string, base::time_point, std::less<>> inquired{}; // It has when each node was last asked.
    std::string logged_wait{};
    std::optional<base::time_point> log_wait_at{};
    std::optional<base::time_point> poll_at{};
    std::optional<base::time_point> survey_at{};
    std::optional<base::time_point> departs_by{};
    std::vector<std::function<void()>> after_departure{};

    void end_wait() {
      logged_wait.clear();
      log_wait_at.reset();
    }
  };

  election_outside outside{};
  election_settings defaults{};
  election_settings settings{};
  bool wanted = false; // also before the node runs
  std::optional<raft::durable> state{};
  std::shared_ptr<run> now{};
  raft::request_id last_request = 0;
  std::uint64_t last_owner = 0;
  std::string silent_vm{};
  bool looks = false;               // for the nodes that are seen, soon
  bool gives_way = false;           // the node drains
  base::time_point leases_end_by{}; // While it drains, no holder is promised more.
  bool yields = false; // It drains, and its names are given back, so now leadership and vote may move.
  std::optional<kubernetes_lease> lease{};
  bool relays = false; // See relay_statements().
  std::function<raft::seen()> survey{};
  inquirer inquire{};
  host_reader read_hosts{};
  raft::limits limits{};
  observers<raft::news const&> news{};
  observers<holding const&> holdings{};
  observers<holding const&> asked_back{};
  observers<bool> running_changed{};
  bool is_alone = false;
  observers<bool> alone_changed{};
  base::histogram saves{};

  void began() override;
  bool wants_peers() const override { return now != nullptr; }
  void peer_came(std::string const& peer) override { handle(raft::peer_up{peer}); }
  void peer_went(std::string const& peer, std::string const&) override {
    if (now) now->electors.erase(peer);
    handle(raft::peer_down{peer});
  }
  void peer_said(std::string peer, std::string bytes) override {
    if (now && !settings.core.postgres_lease.empty()) now->electors.insert(peer);
    handle(raft::message{.node = std::move(peer), .bytes = std::move(bytes)});
  }
  void hear_other(etf::term const& message) override; // that a candidate has ended
  std::optional<base::time_point> next_deadline() const override {
    if (!now) return std::nullopt;
    auto const when = base::earliest(now->core.next_deadline(), base::earliest(now->poll_at, now->survey_at));
    return now->leases.empty() ? when : base::earliest(when, now->leases.begin()->first);
  }
  void tick() override {
    end_leases(node().now());
    handle(raft::tick{});
    if (now && now->survey_at && *now->survey_at <= node().now()) look_around();
    if (now && now->poll_at && *now->poll_at <= node().now()) continue_leaving();
  }
  void ended() override { stop(); }

  raft::options options_now() const;
  std::optional<wrong> read_state(election_settings const& s);
  base::result<std::optional<kubernetes_lease>, wrong> lease_of(election_settings const& s) const;
  void run_core();
  void look_around();
  void log_wait();
  void continue_leaving();
  void stop();
  void handle(raft::event const& e);
  void hear_role();
  void check_alone();
  void give_up_silent_vm();
  template <class Request>
  void request(Request r, done told);

  void perform(raft::send const& e);
  void perform(raft::persist const& e);
  void perform(raft::reply const& e) { now->requests.answer(e.id, e.result); }
  void perform(raft::tell const& e);
  void perform(raft::lease_request const& e);
  void ask_database(raft::lease_request const& e);
  postgres_lease::driver own_driver(); // It is empty while the VM with the query function is away.
  node::task<etf::term> run_sql(node::self me, sql_statement statement);
  std::optional<wrong> find_wrong_database(election_settings const& s) const;
  void relay_statements();
  void hear_lease(raft::lease_answer const& answer, raft::lease_verb verb);
  void perform(raft::inquiry const& e);
  void look_at_hosts(raft::inquiry const& e, raft::inquiry_answer found,
                     std::function<void(raft::inquiry_answer)> then);
  void hear_news(raft::news const& n);
  void set_token(std::uint64_t owner, std::uint64_t token);

  std::map<std::uint64_t, candidate>::iterator find(std::string const& name, etf::pid const& who);
  void find_by(std::uint64_t owner, candidate const& c);
  enum class ending : std::uint8_t { at_once, with_promise, with_lease };
  void drop(std::map<std::uint64_t, candidate>::iterator c, ending how);
  base::duration lease_left_of(std::uint64_t owner) const;
  void give_back(std::uint64_t owner, ending how);
  void end_leases(base::time_point until);
  void stand(std::uint64_t owner, candidate& c);
  bool may_stand(candidate const& c) const {
    return !gives_way && !now->departs_by && c.pid.node.text() != silent_vm;
  }
  bool withdraw(std::string const& name, etf::pid const& who, ending how);
  void lead_no_more();
  template <class Which>
  void stand_down(Which which, ending how);
  void stand_up();
};

// ---- the process

void election::shared::began() {
  self().raw().sends_first = true;
  if (wanted && !now) run_core();
}

void election::shared::hear_other(etf::term const& message) {
  auto const down = message->tuple<5>();
  if (!down || !(*down)[0].is_atom("DOWN") || !now) return;
  auto const ref = (*down)[1].as_reference();
  auto const found = ref ? now->by_monitor.find(*ref) : now->by_monitor.end();
  if (found == now->by_monitor.end()) return;
  // That its connection broke says nothing of the process.
  bool const cut_off = (*down)[4].is_atom("noconnection");
  drop(now->candidates.find(found->second), cut_off ? ending::with_lease : ending::at_once);
}

// ---- starting and stopping

// While its VM hangs, or the node drains, it does not stand.
raft::options election::shared::options_now() const {
  auto out = settings.core;
  out.leaving = yields || (now && now->departs_by);
  if (out.leaving || !silent_vm.empty()) out.priority = 0;
  if (lease) out.kubernetes_lease = lease->full_name();
  return out;
}

// What is on the disk, or a new state, which is another voter than the one that may be in a configuration.
std::optional<election::wrong> election::shared::read_state(election_settings const& s) {
  state.reset();
  if (s.state_dir.empty() && raft::chooses_voters(s.core))
    state = raft::durable{.instance = outside.entropy()};
  if (s.state_dir.empty()) return std::nullopt;
  if (!outside.read) return wrong{.key = "state_dir", .text = "files cannot be read here"};
  auto found = outside.read(s.state_dir);
  if (!found) return wrong{.key = "state_dir", .text = found.error()};
  state = raft::durable{.instance = outside.entropy()};
  if (!*found) return std::nullopt;
  auto read = raft::read_state(**found);
  if (read) {
    state = std::move(*read);
    return std::nullopt;
  }
  if (outside.set_aside) outside.set_aside(s.state_dir);
  node().tell(
      node::notice{.level = "error",
                   .text = fmt::format("the election state in {} is unusable: {}. The file was set aside, "
                                       "and this node does not vote until the leader readmits it",
                                       s.state_dir, read.error()),
                   .event = "election_state"});
  return std::nullopt;
}

base::result<std::optional<kubernetes_lease>, election::wrong>
election::shared::lease_of(election_settings const& s) const {
  discovery::kubernetes access{.basename = {},
                               .ns = {},
                               .server = s.kubernetes_server,
                               .token_file = s.kubernetes_token_file,
                               .ca_file = s.kubernetes_ca_file};
  if (raft::has_lease(s.core) && !s.state_dir.empty())
    return wrong{.key = "state_dir",
                 .text = fmt::format("is not used with {}; leave it out", raft::words_of(s.core).option)};
  if (auto problem = find_wrong_database(s)) return *problem;
  if (s.core.kubernetes_lease.empty()) {
    if (access.server.empty() && access.token_file.empty() && access.ca_file.empty()) return std::nullopt;
    return wrong{.key = "kubernetes_lease", .text = "is missing, and the other kubernetes settings need it"};
  }
  if (!outside.call_api) return wrong{.key = "kubernetes_lease", .text = "no server can be asked here"};
  outside.fill_in_service_account(access);
  kubernetes_lease found(std::move(access), s.core.kubernetes_lease);
  if (auto problem = found.find_wrong()) return *problem;
  return std::optional(std::move(found));
}

std::optional<election::wrong> election::shared::find_wrong_database(election_settings const& s) const {
  auto const refusal = [](std::string why) { return wrong{.key = "postgres_lease", .text = std::move(why)}; };
  if (s.core.postgres_lease.empty() && !s.postgres_url.empty())
    return refusal("is missing, and postgres_url needs it");
  if (s.core.postgres_lease.empty() || etf::is_node_text(s.query_node)) return std::nullopt;
  if (s.postgres_url.empty() || !s.query_node.empty())
    return refusal("needs a URL, or a VM that runs its queries");
  if (!outside.run_sql) return refusal("no database can be asked here");
  auto const why = outside.find_wrong_url(s.postgres_url);
  return why ? std::optional(refusal(*why)) : std::nullopt;
}

void election::shared::look_around() {
  auto const at = node().now();
  now->survey_at = at + raft::survey_period;
  rearm();
  std::erase_if(now->inquired,
                [&](auto const& one) { return at > one.second + 2 * node().options().setup_time; });
  if (!now->core.status(at).leader.empty()) return now->end_wait();
  auto seen = survey ? survey() : raft::seen{};
  if (!raft::chooses_voters(settings.core)) seen.nodes = now->seen;
  seen.unix_ms = outside.unix_ms ? outside.unix_ms() : 0;
  handle(seen);
  if (now && raft::chooses_voters(settings.core)) log_wait();
}

// Each cause is logged once, unless another has come in between.
void election::shared::log_wait() {
  auto const at = node().now();
  // The standby of a running holder waits for nothing.
  if (now->core.status(at).is_holder_alive) return now->end_wait();
  if (!now->log_wait_at) now->log_wait_at = at + waiting_logged_after;
  if (at < *now->log_wait_at) return;
  auto const why = now->core.why_no_leader();
  if (why.empty() || std::exchange(now->logged_wait, why) == why) return;
  now->log_wait_at.reset();
  if (!now->lease_problem.empty() && ++now->wait_lines > outage_lines_max) return;
  node().tell(node::notice{.level = "warning",
                           .text = fmt::format("there is no leader: {}; {}", why, now->core.way_out()),
                           .event = "election"});
}

// A new leader waits a whole lease for a name that was held at the handover and is then released. So names go first.
void election::shared::continue_leaving() {
  auto const r = now;
  r->poll_at.reset();
  if (gives_way && !yields) {
    yields = std::ranges::none_of(r->candidates, [](auto const& c) { return c.second.token != 0; });
    if (yields) lead_no_more();
  }
  if (r != now) return;
  auto const at = node().now();
  if (r->departs_by && (at >= *r->departs_by || !r->core.status(at).is_needed))
    for (auto const& then : std::exchange(r->after_departure, {})) then();
  if (!r->after_departure.empty() || (gives_way && !yields)) r->poll_at = at + departure_poll;
  rearm();
}

void election::shared::run_core() {
  raft::identity us{.node = std::string(node().name().text())};
  now = std::make_shared<run>(std::move(us), options_now(), node().random().next());
  if (!settings.core.postgres_lease.empty() && !std::exchange(relays, true)) relay_statements();
  running_changed.tell(true);
  for (auto const& peer : peers()) peer_came(peer);
  handle(raft::start{.state = std::exchange(state, std::nullopt)});
  if (now) look_around();
}

void election::shared::stop() {
  wanted = false;
  if (!now) return;
  handle(raft::stop{});
  auto const was = std::exchange(now, nullptr);
  was->end();
  was->requests.answer_all(raft::failure::stopped);
  for (auto const& [owner, c] : was->candidates) {
    if (running()) self().demonitor(c.ref);
    if (c.token == 0) continue;
    holdings.tell({.name = c.name, .pid = c.pid, .token = 0});
  }
  rearm();
  check_alone();
  running_changed.tell(false);
  for (auto const& then : std::exchange(was->after_departure, {})) then();
}

// ---- the core

void election::shared::handle(raft::event const& e) {
  auto const r = now; // somebody who hears the news may stop it
  if (!r || !r->handle(e, node().now(), [this](auto const& one) { perform(one); })) return;
  hear_role();
  check_alone();
  rearm();
}

// A VM that has not heard of the change yet may still count on one lease (remora_beat).
void election::shared::check_alone() {
  bool const is_alone_now = now && !gives_way && now->core.is_alone();
  if (std::exchange(is_alone, is_alone_now) == is_alone_now) return;
  alone_changed.tell(is_alone);
  if (is_alone || !now) return;
  for (auto& [owner, c] : now->candidates)
    if (c.token != 0) c.promised_until = std::max(c.promised_until, node().now() + settings.core.name_lease);
  if (!silent_vm.empty()) give_up_silent_vm();
}

// That it votes again is no news of the core's.
void election::shared::hear_role() {
  if (now->abstains.empty() || now->core.status(node().now()).role == raft::role::abstaining) return;
  now->abstains.clear();
  news.tell(raft::abstains{});
}

template <class Request>
void election::shared::request(Request r, done told) {
  if (!now) return told(raft::failure::stopped);
  r.id = ++last_request;
  now->requests.add(r.id, std::move(told));
  handle(std::move(r));
}

void election::shared::perform(raft::send const& e) { send_peer(e.node, e.bytes); }

void election::shared::perform(raft::lease_request const& e) {
  if (!lease)
    return later([this, of = std::weak_ptr(now), e] {
      if (now && of.lock() == now) ask_database(e);
    });
  outside.call_api(lease->to_api(e, outside.unix_ms()),
                   [all = weak_from_this(), this, of = std::weak_ptr(now), id = e.id,
                    verb = e.verb](api_answer const& said) {
                     if (auto const us = all.lock(); us && now && of.lock() == now)
                       hear_lease(lease->from_api(id, verb, said), verb);
                   });
}

postgres_lease::driver election::shared::own_driver() {
  if (settings.query_node.empty())
    return [this](node::self me, sql_statement s) { return run_sql(me, std::move(s)); };
  bool const answers = settings.query_node != silent_vm && node().connected(settings.query_node);
  return answers ? postgres_lease::query_function_in(settings.query_node) : nullptr;
}

// The message only wakes the process, because any peer could send it one.
node::task<etf::term> election::shared::run_sql(node::self me, sql_statement statement) {
  auto const result = std::make_shared<std::optional<sql_result>>();
  auto const done = [all = weak_from_this(), this, result, asker = me.pid()](sql_result answer) {
    *result = std::move(answer);
    if (!all.expired() && running()) self().send(asker, etf::make(etf::am("done")));
  };
  outside.run_sql(settings.postgres_url, std::move(statement), done);
  while (!*result) co_await me.receive();
  co_return postgres_lease::to_term(**result);
}

// If the VM with the query function hangs or has ended, a peer runs the statement.
// Otherwise its successor would wait for a whole lease.
void election::shared::ask_database(raft::lease_request const& e) {
  auto const& others = now->electors;
  auto const driver = own_driver();
  if (!driver && others.empty())
    return hear_lease(
        {.id = e.id, .problem = settings.query_node + ", which runs its queries, does not answer"}, e.verb);
  if (node().process_count() >= node().options().limits.processes_max)
    return hear_lease({.id = e.id, .problem = "this node cannot start a process"}, e.verb);
  auto const peer =
      driver ? std::string()
             : *std::next(others.begin(), static_cast<std::ptrdiff_t>(now->relayed++ % others.size()));
  if (driver && !settings.query_node.empty()) now->at_own_vm = e;
  auto query = postgres_lease::to_query(settings.core.postgres_lease, e, outside.entropy());
  // Only every second attempt cleans up, because a slow database may not have time for two statements.
  query.cleans_up = now->failed_statements % 2 == 1;
  // The driver's reason for a timeout, which names the host, must arrive before the core gives up.
  query.timeout -= query.timeout / 50;
  self().spawn([all = shared_from_this(), this, of = std::weak_ptr(now), e, peer, driver,
                query](node::self me) -> node::task<> {
    auto asking =
        peer.empty() ? postgres_lease::run(me, driver, query) : postgres_lease::relay(me, peer, query);
    auto const said = co_await std::move(asking);
    later([this, of, verb = e.verb, answer = postgres_lease::from_result(e, *said)] {
      if (!now || of.lock() != now) return;
      if (now->at_own_vm && now->at_own_vm->id == answer.id) now->at_own_vm.reset();
      bool const has_failed = answer.outcome == raft::lease_outcome::failed;
      now->failed_statements = has_failed ? now->failed_statements + 1 : 0;
      hear_lease(answer, verb);
    });
  });
}

// A peer chooses only among this release's statements, and only for this node's own row.
void election::shared::relay_statements() {
  node().functions().add(
      "remora", "lease_statement",
      [this](node::self me, std::uint32_t verb, std::vector<std::string> parameters,
             std::uint32_t timeout_ms) {
        bool const serves = now && !settings.core.postgres_lease.empty() && !parameters.empty() &&
                            parameters.front() == settings.core.postgres_lease &&
                            verb <= static_cast<std::uint32_t>(raft::lease_verb::update);
        return postgres_lease::run(me, serves ? own_driver() : nullptr,
                                   {static_cast<raft::lease_verb>(verb), std::move(parameters),
                                    std::chrono::milliseconds(timeout_ms)});
      });
}

void election::shared::hear_lease(raft::lease_answer const& answer, raft::lease_verb verb) {
  // A role that allows reading and forbids writing would otherwise be reported at every attempt.
  bool const writes = verb != raft::lease_verb::get;
  bool const is_news =
      answer.problem.empty() ? writes || !now->is_write_problem : answer.problem != now->lease_problem;
  if (is_news) {
    now->lease_problem = answer.problem;
    now->is_write_problem = writes;
  }
  if (now->lease_problem.empty()) now->problem_lines = now->wait_lines = 0;
  if (is_news && !answer.problem.empty() && ++now->problem_lines <= outage_lines_max)
    node().tell(node::notice{.level = "warning",
                             .text = raft::describe_problem(answer, raft::words_of(settings.core)),
                             .event = "election"});
  handle(answer);
}

void election::shared::perform(raft::inquiry const& e) {
  auto const answer = [this, of = std::weak_ptr(now)](raft::inquiry_answer a) {
    later([this, of, a = std::move(a)] {
      if (of.lock() == now) handle(a);
    });
  };
  if (!inquire || !running() || node().process_count() >= node().options().limits.processes_max)
    return answer({.id = e.id, .text = "this node cannot start a process"});
  now->inquired.insert_or_assign(e.node, node().now());
  self().spawn([all = shared_from_this(), this, e, answer](node::self me) -> node::task<> {
    auto asking = inquire(me, e);
    auto found = co_await std::move(asking);
    look_at_hosts(e, std::move(found), answer);
  });
}

// Only automatic voters need evidence. A node that has answered has given it.
void election::shared::look_at_hosts(raft::inquiry const& e, raft::inquiry_answer found,
                                     std::function<void(raft::inquiry_answer)> then) {
  bool const has_answered =
      found.outcome != raft::inquiry_outcome::failed && found.outcome != raft::inquiry_outcome::not_running;
  if (has_answered || e.about == raft::inquiry::topic::connection || settings.core.cluster_size == 0 ||
      !outside.list_host || !read_hosts)
    return then(std::move(found));
  auto const with_own_host = [all = weak_from_this(), this, e, found, then](host_listing const& there) {
    if (all.expired()) return;
    outside.list_host(std::string(base::host_of(node().name().text())),
                      [all, this, e, answer = found, then, there](host_listing const& here) mutable {
                        if (all.expired()) return;
                        read_hosts(e, there, here, answer);
                        then(std::move(answer));
                      });
  };
  outside.list_host(std::string(base::host_of(e.node)), with_own_host);
}

void election::shared::perform(raft::persist const& e) {
  if (settings.state_dir.empty())
    return later([this, of = std::weak_ptr(now), id = e.id] {
      if (of.lock() == now) handle(raft::saved{id});
    });
  outside.write(settings.state_dir, raft::write_state(e.state),
                [all = weak_from_this(), this, of = std::weak_ptr(now), id = e.id,
                 began = node().now()](std::optional<std::string> problem) {
                  auto const us = all.lock();
                  if (!us || of.lock() != now || !now) return;
                  saves.add(node().now() - began);
                  if (problem)
                    handle(raft::save_failed{.id = id, .text = *problem});
                  else
                    handle(raft::saved{id});
                });
}

void election::shared::perform(raft::tell const& e) {
  hear_news(e.news);
  if (!now) return;
  node().tell(election_line(e.news));
  news.tell(e.news);
}

void election::shared::hear_news(raft::news const& n) {
  if (auto const* const a = std::get_if<raft::abstains>(&n)) now->abstains = a->text;
  if (auto const* const led = std::get_if<raft::name_led>(&n)) {
    if (led->node.empty())
      now->led.erase(led->name);
    else
      now->led.insert_or_assign(led->name, raft::core::holder{.node = led->node, .token = led->token});
  }
  if (auto const* const won = std::get_if<raft::name_won>(&n)) set_token(won->owner, won->token);
  if (auto const* const lost = std::get_if<raft::name_lost>(&n)) set_token(lost->owner, 0);
}

void election::shared::set_token(std::uint64_t owner, std::uint64_t token) {
  auto const found = now->candidates.find(owner);
  if (found == now->candidates.end() || std::exchange(found->second.token, token) == token) return;
  holding const change{.name = found->second.name, .pid = found->second.pid, .token = token};
  holdings.tell(change);
}

// ---- candidates

std::map<std::uint64_t, election::shared::candidate>::iterator election::shared::find(std::string const& name,
                                                                                      etf::pid const& who) {
  auto const found = now->by_name.find({name, who});
  return found == now->by_name.end() ? now->candidates.end() : now->candidates.find(found->second);
}

void election::shared::find_by(std::uint64_t owner, candidate const& c) {
  now->by_name.insert_or_assign({c.name, c.pid}, owner);
  now->by_monitor.insert_or_assign(c.ref, owner);
}

void election::shared::stand(std::uint64_t owner, candidate& c) {
  if (std::exchange(c.standing, true)) return;
  handle(raft::campaign{.owner = owner, .name = c.name});
}

void election::shared::lead_no_more() {
  handle(raft::configure{options_now()});
  request(raft::transfer{}, [](raft::result const&) {});
}

template <class Which>
void election::shared::stand_down(Which which, ending how) {
  std::vector<std::uint64_t> down;
  for (auto& [owner, c] : now->candidates)
    if (which(c) && std::exchange(c.standing, false)) down.push_back(owner);
  for (auto const owner : down) {
    if (!now) return; // somebody who heard of the one before has stopped the service
    give_back(owner, how);
  }
}

base::duration election::shared::lease_left_of(std::uint64_t owner) const {
  auto const c = now->candidates.find(owner);
  auto left = now->core.name_lease_left(owner, node().now());
  // What was promised under other settings stays true.
  if (c != now->candidates.end())
    left = std::min(left, std::max(raft::loan_max(settings.core, c->second.name),
                                   c->second.promised_until - node().now()));
  bool const is_revoked = gives_way && (c == now->candidates.end() || !shard::parse_name(c->second.name));
  return is_revoked ? std::min(left, leases_end_by - node().now()) : left;
}

void election::shared::give_back(std::uint64_t owner, ending how) {
  auto left = how == ending::at_once ? base::duration() : lease_left_of(owner);
  if (auto const c = now->candidates.find(owner); how == ending::with_promise && c != now->candidates.end())
    left = std::min(left, c->second.promised_until - node().now());
  set_token(owner, 0);
  if (!now) return;
  if (left <= base::duration()) return handle(raft::withdraw{owner});
  now->leases.emplace(node().now() + left, owner);
  rearm();
}

void election::shared::end_leases(base::time_point until) {
  while (now && !now->leases.empty() && now->leases.begin()->first <= until) {
    auto const owner = now->leases.begin()->second;
    now->leases.erase(now->leases.begin());
    handle(raft::withdraw{owner});
  }
}

// All who may. A withdrawn candidate stands again as another: an owner is never used twice.
void election::shared::stand_up() {
  handle(raft::configure{options_now()});
  std::vector<std::uint64_t> again;
  for (auto const& [owner, c] : now->candidates)
    if (!c.standing && may_stand(c)) again.push_back(owner);
  for (auto const owner : again) {
    auto moved = now->candidates.extract(owner);
    moved.key() = ++last_owner;
    auto const at = now->candidates.insert(std::move(moved)).position;
    find_by(at->first, at->second);
    stand(at->first, at->second);
  }
}

void election::shared::drop(std::map<std::uint64_t, candidate>::iterator c, ending how) {
  auto const owner = c->first;
  if (running()) self().demonitor(c->second.ref);
  now->by_name.erase({c->second.name, c->second.pid});
  now->by_monitor.erase(c->second.ref);
  if (how == ending::at_once)
    std::erase_if(now->leases, [&](auto const& one) { return one.second == owner; });
  give_back(owner, how);
  if (now) now->candidates.erase(owner);
}

// ---- the facade

election::election(node::core& node) : all_(std::make_shared<shared>(node)) {}
void election::set_outside(election_outside outside) { all_->outside = std::move(outside); }
void election::set_defaults(election_settings s) { all_->defaults = std::move(s); }
election_settings const& election::defaults() const { return all_->defaults; }

void election::prepare(election_settings const& s, std::function<void()> then) const {
  bool const reads = !s.state_dir.empty() && !(all_->now && s.state_dir == all_->settings.state_dir);
  if (reads && all_->outside.prepare) return all_->outside.prepare(s.state_dir, std::move(then));
  then();
}

std::optional<election::wrong> election::start(election_settings s) {
  auto& a = *all_;
  if (auto found = raft::find_wrong(s.core)) return found;
  auto lease = a.lease_of(s);
  if (!lease) return lease.error();
  if (a.now && has_same_state(s, a.settings)) {
    a.settings = std::move(s);
    a.lease = std::move(*lease);
    a.handle(raft::configure{a.options_now()});
    if (a.now) a.look_around();
    return std::nullopt;
  }
  if (auto found = a.read_state(s)) return found;
  std::vector<std::pair<std::string, etf::pid>> stood;
  if (a.now)
    for (auto const& [owner, c] : a.now->candidates) stood.emplace_back(c.name, c.pid);
  a.stop();
  a.settings = std::move(s);
  a.lease = std::move(*lease);
  a.wanted = true;
  a.need_peers();
  if (a.node().creation() != 0) a.run_core(); // else when the node runs
  // It is another voter, and has the same processes.
  for (auto const& [name, who] : stood) campaign(name, who);
  return std::nullopt;
}

void election::stop() { all_->stop(); }
bool election::started() const { return all_->now != nullptr; }
election_settings const& election::settings() const { return all_->settings; }

void election::depart(std::function<void()> then) {
  auto& a = *all_;
  if (!status().is_needed) return then();
  a.now->after_departure.push_back(std::move(then));
  if (a.now->departs_by) return;
  a.now->departs_by = a.node().now() + 2 * a.settings.core.timeout_max;
  a.now->poll_at = a.node().now();
  a.stand_down([](auto const& c) { return c.token == 0; }, shared::ending::at_once);
  a.handle(raft::configure{a.options_now()});
}

raft::status election::status() const {
  return all_->now ? all_->now->core.status(all_->node().now()) : raft::status();
}
std::string election::why_abstaining() const {
  auto const now = status();
  if (!all_->now || now.role != raft::role::abstaining) return {};
  if (now.saving < raft::limits{}.slow_save) return all_->now->abstains;
  return fmt::format("writing its state to disk has been pending for {} s",
                     std::chrono::floor<std::chrono::seconds>(now.saving).count());
}
std::string election::why_no_leader() const {
  return all_->now ? all_->now->core.why_no_leader() : std::string();
}
std::string election::way_out() const { return all_->now ? all_->now->core.way_out() : std::string(); }
std::string election::database_problem() const {
  return all_->now && all_->now->failed_statements > 1 ? all_->now->lease_problem : std::string();
}
base::duration election::lease_left() const {
  return all_->now ? all_->now->core.lease_left(all_->node().now()) : base::duration();
}
base::duration election::name_lease() const { return all_->settings.core.name_lease; }

void election::elect(done told) { all_->request(raft::elect{}, std::move(told)); }
void election::transfer(std::string to, done told) {
  all_->request(raft::transfer{.to = std::move(to)}, std::move(told));
}
void election::add_voter(std::string node, done told) {
  all_->request(raft::add_voter{.node = std::move(node)}, std::move(told));
}
void election::remove_voter(std::string node, done told) {
  all_->request(raft::remove_voter{.node = std::move(node)}, std::move(told));
}
void election::check_token(std::uint64_t token, done told) {
  all_->request(raft::check_token{.token = token}, std::move(told));
}
void election::raise(std::uint64_t token, done told) {
  all_->request(raft::raise{.token = token}, std::move(told));
}

void election::recover(done told) { all_->request(raft::recover{}, std::move(told)); }
void election::force_recovery(done told) { all_->request(raft::recover{.is_forced = true}, std::move(told)); }

election::campaigning election::campaign(std::string const& name, etf::pid const& who) {
  auto& a = *all_;
  if (!a.now) return campaigning::not_started;
  if (name.empty() || name.size() > a.limits.name_bytes_max) return campaigning::bad_name;
  if (a.find(name, who) != a.now->candidates.end()) return campaigning::ok;
  if (a.now->candidates.size() >= a.limits.campaigns_max) return campaigning::too_many;
  auto const owner = ++a.last_owner;
  auto& c = a.now->candidates[owner];
  c = {.name = name, .pid = who, .ref = a.self().monitor(who)};
  a.find_by(owner, c);
  if (a.may_stand(c)) a.stand(owner, c);
  return campaigning::ok;
}

bool election::shared::withdraw(std::string const& name, etf::pid const& who, ending how) {
  if (!now) return false;
  auto const found = find(name, who);
  if (found == now->candidates.end()) return false;
  drop(found, how);
  return true;
}

bool election::withdraw(std::string const& name, etf::pid const& who) {
  return all_->withdraw(name, who, shared::ending::at_once);
}
bool election::abandon(std::string const& name, etf::pid const& who) {
  return all_->withdraw(name, who, shared::ending::with_lease);
}

std::optional<election::hold> election::holds(std::string const& name, etf::pid const& who) const {
  auto& a = *all_;
  if (!a.now) return std::nullopt;
  auto const found = a.find(name, who);
  if (found == a.now->candidates.end() || found->second.token == 0) return std::nullopt;
  auto const left = a.lease_left_of(found->first);
  if (left <= base::duration()) return std::nullopt;
  found->second.promised_until = a.node().now() + left;
  return hold{.token = found->second.token, .lease_left = left};
}

std::optional<raft::core::holder> election::leader_of(std::string const& name) const {
  return all_->now ? all_->now->core.leader_of(name) : std::nullopt;
}

std::vector<election::holding> election::held() const {
  std::vector<holding> out;
  if (all_->now)
    for (auto const& [owner, c] : all_->now->candidates)
      if (c.token != 0) out.push_back({.name = c.name, .pid = c.pid, .token = c.token});
  return out;
}

std::vector<std::pair<std::string, raft::core::holder>> election::led() const {
  if (!all_->now) return {};
  return {all_->now->led.begin(), all_->now->led.end()};
}

bool election::awaits_leases() const { return all_->now && !all_->now->leases.empty(); }

base::histogram const& election::saves() const { return all_->saves; }

void election::observe(std::function<void(raft::news const&)> told) { all_->news.add(std::move(told)); }
void election::observe_held(std::function<void(holding const&)> told) { all_->holdings.add(std::move(told)); }
void election::observe_running(std::function<void(bool on)> told) {
  all_->running_changed.add(std::move(told));
}
bool election::is_alone() const { return all_->is_alone; }
void election::observe_alone(std::function<void(bool)> told) { all_->alone_changed.add(std::move(told)); }

void election::observe_asked_back(std::function<void(holding const&)> told) {
  all_->asked_back.add(std::move(told));
}

void election::give_way(base::time_point ends_by) {
  auto& a = *all_;
  if (std::exchange(a.gives_way, true)) return;
  a.leases_end_by = std::max(ends_by, a.node().now() + name_lease()); // What holds() has answered stays true.
  a.yields = !a.now;
  a.check_alone();
  if (!a.now) return;
  a.stand_down([](auto const& c) { return c.token == 0; }, shared::ending::at_once);
  for (auto const& one : held()) a.asked_back.tell(one);
  if (a.now) a.continue_leaving();
}

std::vector<std::string> election::unheld_names() const {
  if (!all_->now) return {};
  std::set<std::string> names;
  for (auto const& [owner, c] : all_->now->candidates)
    if (c.token == 0 && !all_->now->led.contains(c.name) && !shard::parse_name(c.name)) names.insert(c.name);
  return {names.begin(), names.end()};
}

// Shards are left out: they close by themselves, and revoking one would lose the mailboxes of its entities.
void election::take_back() {
  if (all_->now)
    all_->stand_down([](auto const& c) { return !shard::parse_name(c.name); }, shared::ending::with_lease);
}

void election::stay() {
  all_->yields = false;
  if (std::exchange(all_->gives_way, false) && all_->now) all_->stand_up();
}

void election::app_silent(std::string const& vm) {
  all_->silent_vm = vm;
  if (all_->now && !all_->is_alone) all_->give_up_silent_vm();
}

void election::shared::give_up_silent_vm() {
  auto const vm = silent_vm;
  // The silence counts from the last beat, and a holder may have renewed its lease after that.
  stand_down([&](auto const& c) { return c.pid.node.text() == vm; }, ending::with_promise);
  if (now) lead_no_more();
  // The release must not wait for a statement that is stuck in that VM.
  if (auto const stuck = now ? std::exchange(now->at_own_vm, std::nullopt) : std::nullopt)
    hear_lease({.id = stuck->id, .problem = vm + " does not answer"}, stuck->verb);
}

void election::app_ended() {
  auto& a = *all_;
  if (!a.now) return;
  std::vector<std::uint64_t> gone;
  for (auto const& [owner, c] : a.now->candidates)
    if (c.pid.node != a.node().name()) gone.push_back(owner);
  for (auto const owner : gone) {
    if (!a.now) return;
    if (auto const c = a.now->candidates.find(owner); c != a.now->candidates.end())
      a.drop(c, shared::ending::at_once);
  }
  a.end_leases(base::time_point::max());
}

void election::app_heard(std::string const&) {
  auto& a = *all_;
  if (!std::exchange(a.silent_vm, std::string()).empty() && a.now) a.stand_up();
}

void election::singleton_fails(std::string const& name) {
  if (!raft::has_lease(all_->settings.core) || lease_left() <= base::duration()) return;
  all_->handle(raft::singleton_fails{});
  if (status().leader.empty())
    all_->node().tell(node::notice{.level = "warning",
                                   .text = fmt::format("the singleton {} does not start here, so this node "
                                                       "releases the {} for a standby to try",
                                                       name, raft::words_of(all_->settings.core).lease),
                                   .event = "election"});
}

void election::suspected_dead(std::string const& node) {
  if (all_->now) all_->later([all = all_.get(), node] { all->handle(raft::suspected_dead{node}); });
}
void election::set_survey(std::function<raft::seen()> survey) { all_->survey = std::move(survey); }
void election::set_inquirer(inquirer ask) { all_->inquire = std::move(ask); }
void election::set_host_reader(host_reader read) { all_->read_hosts = std::move(read); }
bool election::asks_for(std::string_view node) const {
  return all_->now && all_->now->inquired.contains(node);
}
void election::seen(std::function<std::vector<std::string>()> nodes) {
  if (!all_->now || raft::chooses_voters(all_->settings.core) || std::exchange(all_->looks, true)) return;
  all_->later([all = all_.get(), nodes = std::move(nodes)] {
    all->looks = false;
    if (!all->now) return;
    all->now->seen = nodes();
    all->look_around();
  });
}

} // namespace remora::hosts
