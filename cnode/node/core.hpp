// The node: its processes and names, its peers, and the way of every signal between them. Pure: bytes,
// results and time in; effects and bytes to write out. io/driver carries it, the tests and the simulator step
// it.
//
//   core.accepted(challenge, now) -> id      a peer connected to us
//   core.dialled(id, challenge, now)         a dial effect succeeded;  dial_failed(id, why, now) otherwise
//   core.input_room(id), core.received(id, n, now), core.closed(id, why, now)
//   core.connection(id)->out().gather(), core.written(id, n, now)
//   core.wake(now) at core.next_deadline()
//   after each: core.take_effects(), core.take_writable()
//
// Signals follow OTP's dist.c and erl_proc_sig_queue.c as protocol.md 3 states them; where a rule is not
// obvious the line that keeps it says so.
#pragma once

#include "node/admission.hpp"
#include "node/figures.hpp"
#include "node/functions.hpp"
#include "node/standby.hpp"
#include "node/state.hpp"

#include "base/histogram.hpp"
#include "base/limit_use.hpp"
#include "base/random.hpp"

#include <functional>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <vector>

namespace remora::node {

// No process has this name, so a peer answers a monitor of it at once.
inline constexpr std::string_view sign_of_life_name = "remora_sign_of_life";

// Whether a signal to an unconnected node dials it. `once` does not after a connection to it was lost.
enum class auto_connect : std::uint8_t { always, once, never };

struct core_options {
  std::string name; // name@host
  bool hidden = false;
  bool over_tls = false; // all connections: their handshakes are framed otherwise
  std::string cookie;
  std::vector<std::string> app_nodes{}; // the application's VM: it may do what the node's own processes may
  std::uint64_t seed = 0;               // for identifiers that must differ between runs, not for secrets
  base::duration setup_time = std::chrono::seconds(7);
  node_limits limits;
  auto_connect dist_auto_connect = auto_connect::always;
  bool only_dials = false; // Other machines cannot connect to this node.
};

// What the metrics show; all since the start.
struct counters {
  std::uint64_t signals_in = 0;
  std::uint64_t signals_out = 0;
  std::uint64_t bytes_in = 0;
  std::uint64_t bytes_out = 0;
  std::uint64_t connections = 0;
  std::uint64_t handshakes_failed = 0;
  std::uint64_t dials_failed = 0;
  std::uint64_t frames_refused = 0;
  std::uint64_t spawned = 0;
};

class core {
public:
  explicit core(core_options options);
  core(core const&) = delete;
  core& operator=(core const&) = delete;
  ~core();

  void start(std::uint32_t creation, base::time_point now); // from epmd, or random; identifiers carry it

  // The driver's doors.
  // `from`, `to`: the bytes of the peer's IP address. 0: the node leaves, close it.
  // `proved`: what its certificate says that it may be called.
  connection_id accepted(std::uint32_t challenge, base::time_point now, base::bytes_view from = {},
                         dist::proved_names proved = {}, dist::shown_chain chain = {});
  // There is no descriptor for one more connection: an unproven one is given up. False: there is none.
  bool make_room(base::time_point now);
  // Somebody connected, and its TLS failed: no connection here.
  void tls_failed(std::string why, std::string from);
  // `pass`: see command_pass().
  void dialled(connection_id id, std::uint32_t challenge, base::time_point now, base::bytes_view to = {},
               dist::shown_chain chain = {}, std::string pass = {}, dist::name_check check_name = {});
  // `why` is a sentence, `word` the same in one: what waits for the connection hears it (self::reach).
  void dial_failed(connection_id id, std::string why, base::time_point now,
                   std::string_view word = "unreachable", dist::failure_cause cause = {});
  std::span<std::uint8_t> input_room(connection_id id);
  void received(connection_id id, std::size_t count, base::time_point now);
  void read_buffered(connection_id id, base::time_point now); // after resume_reading
  bool reading_wanted(connection_id id) const;
  // More follows within microseconds: the last signal was a monitor, behind which gen:call writes its
  // request.
  bool more_expected(connection_id id) const;
  // `word` is for those that wait for a dial, if the driver knows the cause.
  void closed(connection_id id, std::string why, base::time_point now, std::string_view word = {},
              dist::failure_cause cause = {});
  dist::connection* connection(connection_id id); // nullptr when the node has given it up
  void written(connection_id id, std::size_t count, base::time_point now);
  void count_written(connection_id id, std::uint64_t signals, std::uint64_t bytes); // They had no outbox.
  void wake(base::time_point now);
  std::optional<base::time_point> next_deadline() const;
  std::vector<effect> take_effects() { return std::exchange(effects_, {}); }
  std::vector<connection_id> take_writable();
  void leave(base::time_point now); // ends all processes (shutdown), then all connections

  // `submit` runs a job of self::blocking on another thread, or returns false if too many wait. When the job has
  // returned, the driver calls blocking_done() and wake(). Without a pool the job runs at once, as in tests.
  // `cancel` returns true if it has dropped a job that had not begun, and blocking_done() does not follow then.
  using pool = std::function<bool(local_id, std::function<void()> job)>;
  void set_pool(pool submit, std::function<bool(local_id)> cancel = {}) {
    pool_ = std::move(submit);
    cancel_job_ = std::move(cancel);
  }
  void blocking_done(local_id id);
  void
  abandon(process& p); // Its caller has gone: a queued job is dropped, and a running one is asked to stop.
  task<> yield(process& p); // The running process continues after those that are ready now.
  // require_own_thread() throws std::logic_error when `is_foreign` returns true.
  void guard_thread(std::function<bool()> is_foreign) { is_foreign_thread_ = std::move(is_foreign); }
  void require_own_thread() const;
  // A step takes as long as its handlers do. These let a process see that time pass, and have what it has sent to a
  // peer written before the step ends. Without them time stands still during a step, as in tests.
  void set_step_hooks(std::function<base::time_point()> clock, std::function<void(connection_id)> write);
  base::time_point read_stopwatch() const { return stopwatch_ ? stopwatch_() : now_; }
  void write_now(etf::atom const& peer);
  // These are for a process whose next action may block the thread; see node/standby.hpp.
  void set_standby(standby* writer) { standby_ = writer; }
  void write_soon(process const& from, etf::atom const& peer); // What was sent so far leaves within 1 ms.
  // So does this message, unless it is withdrawn. withdraw_held() returns how many of the latest never leave.
  void hold(process& from, etf::reference const& alias, etf::term const& message);
  std::size_t withdraw_held(process const& from);
  void release_held() { // The driver calls it before it uses a stream.
    if (holding_) end_holding(false);
  }
  // A process that runs longer without waiting causes a notice. Zero turns that off.
  void watch_handlers(base::duration limit) { handler_time_max_ = limit; }

  // For native services, before and while it runs. A name that is not free (name_is_free) aborts.
  etf::pid spawn(body run, std::string_view name = {}, std::string_view initial_call = "native");
  // Keeps a name for a process that is spawned under it later: nobody registers it meanwhile.
  void reserve_name(std::string_view name) { reserved_.emplace(name); }
  // For names that come from outside: true when it is an atom, not taken and not reserved.
  bool name_is_free(std::string_view name) const;
  node::functions& functions() { return functions_; }
  void send(destination const& to, etf::term const& message); // from nobody
  // When it ends the node leaves, as OTP's does without one of the kernel's processes: vital_ended.
  void set_vital(etf::pid const& who);
  // Only its owner may end it, suspend it, or lead it (a vital process is guarded, too).
  void guard_process(etf::pid const& who);
  void set_default_leader(etf::pid leader) { default_leader_ = std::move(leader); }
  void tell(effect e) { effects_.push_back(std::move(e)); }
  // Starts connecting if there is no connection yet.
  void connect(etf::atom const& peer);
  // Dials whichever node listens there. Returns a placeholder for self::reach() and disconnect(), which is lost when
  // the attempt fails, or when the node comes up under its own name. `host` must leave room for a port in an atom.
  etf::atom connect_to_port(std::string_view host, std::uint16_t port);
  void disconnect(std::string_view peer, std::string reason);
  // Before this node answers a challenge of a node that it dialled, which has proved nothing yet: `ask` finds
  // out whether another node of the same owner has made it, and calls answer_challenge() or
  // refuse_challenge(). Until then nothing is answered. One guard.
  using challenge_guard = std::function<void(connection_id, std::uint32_t challenge)>;
  void guard_challenges(challenge_guard ask) { guard_ = std::move(ask); }
  void answer_challenge(connection_id id);
  void refuse_challenge(connection_id id); // it is one of ours
  bool waits_for_answer(connection_id id);
  std::string_view dialled_name(connection_id id); // of the node at the other end; valid until the next event
  // Under TLS, `ask` hears of each peer that this node's own rules admit, except a command with its pass. The handshake
  // waits for give_verdict(), and fails without one. There is one guard.
  void guard_certificates(std::function<void(connection_id)> ask) { certificate_guard_ = std::move(ask); }
  applicant const* awaiting_verdict(connection_id id); // Null once it no longer waits.
  void give_verdict(connection_id id, std::optional<std::string> const& refusal);
  // Hears peer_up and peer_down of every peer, hidden ones too, in the step in which they happen. For as long
  // as the node; several may.
  void observe_peers(std::function<void(effect const&)> told) { peers_observers_.push_back(std::move(told)); }
  // The members of the cluster are the visible peers, and the hidden ones that are counted here until their connection ends.
  void count_as_member(std::string_view peer);
  // Hears of each peer that becomes a member. peer_down reports its end.
  void observe_members(std::function<void(std::string const&)> told) {
    members_observers_.push_back(std::move(told));
  }
  // Hears of each peer that says that it is a remora node, once for each connection.
  void observe_remora_peers(std::function<void(etf::atom const&)> told) {
    remora_observers_.push_back(std::move(told));
  }

  // For processes that live outside the node (diverting.cpp). `take` sees each signal first, and returns true if the
  // node must ignore it.
  using diversion = std::function<bool(etf::atom const& peer, dist::signal const&)>;
  void divert_signals(diversion take) { diversion_ = std::move(take); }
  send_status send_signal(std::string_view peer, etf::view control, dist::payload const& payload);
  void hold_peer(std::string_view peer, bool held); // Its connection is not read while it is held.

  // The node is stopping, so other nodes learn of this process's exit only by the end of their connection.
  bool exits_unseen(process const& p) const { return leaving_ && (p.answers_calls || !p.works_for.empty()); }

  // What there is.
  etf::atom const& name() const { return name_; }
  // Whether a node may configure, stop and act through this one: itself, and the application's VM.
  bool is_owner(etf::atom const& node) const;
  void add_owner(etf::atom node) { owners_.push_back(std::move(node)); }
  // That one dials us, so we wait for it, and no two attempts meet. Empty: nobody does.
  void leave_dialling_to(etf::atom name) { dials_us_ = std::move(name); }
  // While suspended, this node dials only its owners, and waits for other nodes to dial it.
  void suspend_dialling(bool suspended);
  // As net_kernel:set_net_ticktime/2. Calling it again with the same time prolongs the transition.
  void set_tick_time(base::duration time, base::duration transition);
  void set_admission(node::admission rules); // What allow() has added stays.
  // As net_kernel:allow/1. It adds none and returns false if there would be more than peers_max.
  bool allow(std::vector<std::string> const& nodes);
  std::vector<std::string> allowed() const;
  void set_auto_connect(node::auto_connect mode);
  bool is_barred(etf::atom const& name) const; // dist_auto_connect forbids signals to dial it.
  void set_cookie(std::string cookie) { options_.cookie = std::move(cookie); } // For new connections.
  void set_owner_token(std::string token) { owner_token_ = std::move(token); } // For command_pass().
  std::uint32_t creation() const { return creation_; }
  core_options const& options() const { return options_; }
  base::time_point now() const { return now_; }
  base::time_point started_at() const { return started_; }
  std::vector<std::string> peers(bool visible, bool hidden) const; // sorted
  std::vector<std::string> members() const;                        // sorted
  bool is_member(std::string_view peer) const;
  bool connected(std::string_view peer) const;
  bool is_hidden(std::string_view peer) const;            // a connected one
  std::uint32_t creation_of(std::string_view peer) const; // of a connected one, else 0
  bool shares(std::string_view peer,
              std::uint64_t flag) const;       // a connected one, which has a dist::flag as we have
  std::vector<std::string> busy_peers() const; // whose outbox is above its high mark
  std::vector<std::string> registered() const; // sorted
  process* find_process(local_id id);
  process* find_process(etf::pid const& p); // nullptr also for pids of others and of earlier incarnations
  process* find_process(etf::reference const& alias);
  bool mailbox_full(process const& p) const;
  process* find_registered(std::string_view name);
  std::vector<etf::pid> processes() const;
  std::size_t process_count() const { return processes_.size(); }
  node::counters const& counts() const { return counts_; }
  base::histogram const& calls() const { return calls_; }    // on other nodes: from the request to its end
  void count_call(base::duration took) { calls_.add(took); } // one that a service has made in its own way
  std::vector<peer_figures> figures() const;                 // of all peers, sorted by name
  std::vector<base::limit_use> limits_in_use() const;        // a walk through all peers and processes
  std::size_t outbox_bytes() const;
  base::ledger& ledger() { return ledger_; } // what peers make us keep, here and in the services
  base::random& random() { return random_; }

private:
  friend class self;

  // Connections (peers.cpp).
  carrier* find_connection(connection_id id);
  dist::handshake_config handshake_config(std::uint32_t challenge) const;
  void pump(connection_id id);
  void handle(connection_id id, dist::connection::event& e);
  void answer_name(carrier& c, dist::handshake::named const& n);
  void on_challenged(connection_id id, dist::handshake::challenged const& c);
  void on_lost_race(connection_id id);
  void evict_unproven(char const* why);
  bool somebody_says(std::string_view name) const; // without proof yet
  void on_authenticated(connection_id id);
  void contest(connection_id id, peer& p);
  void settle_contests();
  void take_over(connection_id id);
  void drop_older(etf::atom const& name, connection_id newer);
  std::string why_answerer_is_refused(carrier const& c, std::string const& name) const;
  void lost_again(carrier const& c);
  std::string describe_rivals(peer const& p, carrier const& c) const;
  void on_up(connection_id id, dist::handshake::up const& up);
  void forget_queue(peer& p);
  void on_closed(connection_id id, std::string reason, std::string detail, bool socket_lives,
                 std::string_view word = {}, dist::failure_cause cause = {});
  void drop_connection(connection_id id, bool flush);
  void peer_lost(etf::atom name, std::string reason, std::string detail, std::string_view word = {});
  void peer_failed(etf::atom name, std::string reason, std::string_view word = {},
                   dist::failure_cause cause = {});                                 // never came up
  void dial_over(etf::atom const& name, no_connection const& why);                  // the same, told already
  void tell_peer(effect e); // to the driver and the observers
  bool drop_stale(peer& p, etf::view control);
  std::unique_ptr<peer> take_peer(etf::atom const& name);
  void tell_noconnection(peer const& gone, no_connection const& why);
  void break_links(process& p, etf::atom const& node, etf::term const& reason);
  void wake_writers(etf::atom const& peer, std::vector<local_id> const& waiting);
  void fire_monitors(process& p, etf::atom const& node, etf::term const& reason);
  void watch_deadline(std::optional<base::time_point> when);
  peer* find_peer(std::string_view name);
  peer& new_peer(etf::atom const& name);
  void dial(peer& p, std::string_view host = {}, std::uint16_t port = 0);
  void await(peer& p, base::duration time);
  void awaited_in_vain(peer& p);
  peer* want_peer(etf::atom const& name); // dials if it is not there; nullptr when it may not
  bool may_add_peer(etf::atom const& name) const;
  void refuse(connection_id id, std::string reason, std::string detail);
  void wake_connections();
  void mark_writable(carrier& c);
  void close_overflown();
  void close_overdrawn();
  void hang_up_all();
  void run_all();
  bool begin_holding(local_id process, connection_id connection);
  std::size_t end_holding(bool withdraws);

  // Automatic connections (auto_connect.cpp).
  peer* want_peer_for_signal(etf::atom const& name);
  void bar(peer const& lost);
  task<> seek_consent(self me, etf::atom vm, etf::atom name);

  // Admission (admitting.cpp).
  void on_named(connection_id id, dist::handshake::named const& n);
  void seek_verdict(carrier& c);
  void turn_away(carrier& c, std::string reason, std::string detail);

  // Signals out: `sender` keeps the order of one process's signals (signals.cpp).
  template <class Write>
  send_status signal_to(std::string_view node, std::uint64_t sender, bool dial, Write write_control,
                        dist::payload const& payload = {});
  send_status queue_signal(peer& p, std::uint64_t sender, etf::view control, dist::payload const& payload);

  // Backpressure (backpressure.cpp).
  std::size_t congestion_mark() const { return options_.limits.connection.out.bytes_max / 4; }
  void note_congestion(peer& p, std::size_t added);
  void note_progress(peer& p);
  bool throttle(process& p); // True: it must not run now, and is scheduled again later.
  void hold_connection(process& p, connection_id via); // It is not read until release_mailbox(p).
  void release_throttled(std::vector<local_id> const& all);

  // Signals in (signals.cpp).
  void on_signal(peer& from, dist::signal& s, connection_id via);
  void on(peer& from, dist::link const& m, etf::term const& payload, connection_id via);
  void on(peer& from, dist::send const& m, etf::term const& payload, connection_id via);
  void on(peer& from, dist::exit const& m, etf::term const& payload, connection_id via);
  void on(peer& from, dist::unlink const& m, etf::term const& payload, connection_id via);
  void on(peer& from, dist::reg_send const& m, etf::term const& payload, connection_id via);
  void on(peer& from, dist::group_leader const& m, etf::term const& payload, connection_id via);
  void on(peer& from, dist::exit2 const& m, etf::term const& payload, connection_id via);
  void on(peer& from, dist::monitor_p const& m, etf::term const& payload, connection_id via);
  void on(peer& from, dist::demonitor_p const& m, etf::term const& payload, connection_id via);
  void on(peer& from, dist::monitor_p_exit const& m, etf::term const& payload, connection_id via);
  void on(peer& from, dist::spawn_request const& m, etf::term const& payload, connection_id via);
  void on(peer& from, dist::spawn_reply const& m, etf::term const& payload, connection_id via);
  void on(peer& from, dist::alias_send const& m, etf::term const& payload, connection_id via);
  void on(peer& from, dist::unlink_id const& m, etf::term const& payload, connection_id via);
  void on(peer& from, dist::unlink_id_ack const& m, etf::term const& payload, connection_id via);
  void refuse_call(peer& from, etf::view caller);
  void fan_out(peer& from, etf::term const& payload, connection_id via);
  process* local(etf::view pid); // of this incarnation and alive
  alias const* find_alias(etf::view ref) const;
  bool sent_by(peer const& from, etf::view pid) const;
  bool may_end(peer const& from, process const& p) const;
  void violation(connection_id id, std::string_view what);

  // Processes (processes.cpp).
  bool is_registered(std::string_view name) const;
  process& new_process(body run, etf::pid leader, std::string initial_call);
  // `speaker`: the peer whose connection `via` is.
  void deliver(process& p, etf::term message, connection_id via = 0, etf::atom const& speaker = {},
               bool urgent = false, envelope const& sent = {});
  void warn_if_slow(process const& p, base::time_point began);
  void schedule(process& p);
  void run_ready();
  void run_last();
  void resume(process& p);
  void finish(process& p, etf::term reason);
  void tell_links(process& p, etf::term const& reason);
  void tell_watchers(process& p, etf::term const& reason);
  void tell_watcher(process const& p, watch_key const& key, watcher const& w, etf::term const& reason);
  void drop_monitors(process& p);
  void kill_or_deliver_exit(process& p, etf::pid const& from, etf::term const& reason, bool by_link,
                            bool urgent = false);
  void terminate(process& p, etf::term reason);
  etf::term crash_reason(process const& p);
  void report_crash(process const& p, etf::term const& reason);
  void send_demonitor(process const& p, etf::reference const& ref, destination const& target,
                      etf::atom const& node);
  void set_deadline(process& p, std::optional<base::time_point> when);
  void release_mailbox(process& p);
  void add_hold(carrier& c);
  void remove_hold(carrier& c);
  std::optional<etf::term> take_message(process& p, self::pattern const& wanted);
  std::optional<etf::term> take_from(std::deque<letter>& letters, process& p, self::pattern const& wanted);
  etf::reference new_reference();
  void fire_down(process& to, etf::reference const& ref, destination const& target, etf::view reason);
  void monitor(process& p, destination const& other, etf::reference const& ref);
  void demonitor(process& p, etf::reference const& ref);
  void link(process& p, etf::pid const& other);
  void unlink(process& p, etf::pid const& other);
  void exit_signal(process* from, etf::pid const& from_pid, etf::pid const& to, etf::view reason);
  void spawn_here(process& by, etf::reference const& ref, std::string_view module, std::string_view function,
                  etf::term const& arguments, spawn_options options);
  body spawned_body(std::string_view module, std::string_view name, etf::term const& arguments);
  void node_event(std::string_view what, etf::atom const& node);

  core_options options_;
  base::ledger ledger_;
  etf::atom name_;
  std::uint32_t creation_ = 0;
  base::time_point now_;
  base::time_point started_;
  std::vector<etf::atom> owners_;
  etf::atom dials_us_{};
  node::admission admission_{};
  std::vector<std::string> allowed_by_call_;
  std::set<etf::atom> barred_; // The nodes that were lost under auto_connect::once.
  std::string owner_token_{};
  bool dialling_suspended_ = false;
  base::random random_;
  bool leaving_ = false;

  std::vector<effect> effects_;
  std::vector<connection_id> writable_;
  std::vector<connection_id> overflown_;
  std::vector<etf::atom> overflown_peers_; // by what waits for their connection

  connection_id last_connection_ = 0;
  boost::unordered_flat_map<connection_id, std::unique_ptr<carrier>> connections_;
  boost::unordered_flat_map<etf::atom, std::unique_ptr<peer>, text_hash, text_equal> peers_;
  std::uint64_t connections_changed_ = 0; // counts what came and went
  std::set<connection_id> unproven_;      // incoming ones, the oldest first
  std::set<connection_id> contests_;      // incoming ones that have proved to have a connected peer's name
  std::map<etf::atom, unsigned>
      rivals_;                   // peers at which another node of this name takes our place: how often
  std::size_t queued_bytes_ = 0; // for all peers that are not up
  challenge_guard guard_;
  diversion diversion_;
  std::function<void(connection_id)> certificate_guard_;
  std::optional<base::time_point>
      connections_deadline_; // no later than the earliest one of connections and peers

  std::uint64_t fans_ = 0; // messages for many, see fan_out()
  local_id last_process_ = 0;
  std::uint64_t last_reference_ = 0;
  std::uint64_t last_unlink_ = 0;
  boost::unordered_flat_map<local_id, std::unique_ptr<process>> processes_;
  std::map<local_id, std::unique_ptr<process>> ended_while_blocked_; // Kept until their jobs return.
  pool pool_;
  std::function<bool(local_id)> cancel_job_;
  std::function<bool()> is_foreign_thread_;
  std::function<base::time_point()> stopwatch_;
  std::function<void(connection_id)> write_now_;
  struct holding {
    local_id process;
    connection_id connection;
    std::size_t signals = 0;
  };
  standby* standby_ = nullptr;
  std::optional<holding> holding_;
  base::buffer held_frame_;
  base::duration handler_time_max_{};
  boost::unordered_flat_map<etf::atom, local_id, text_hash, text_equal> names_;
  std::set<std::string, std::less<>> reserved_;
  boost::unordered_flat_map<etf::reference, alias> aliases_;
  std::deque<local_id> ready_;
  std::vector<std::pair<local_id, etf::term>> last_; // see self::send_last
  process* running_ = nullptr;
  std::set<std::pair<base::time_point, local_id>> deadlines_;
  etf::pid default_leader_;
  std::vector<std::function<void(effect const&)>> peers_observers_;
  std::vector<std::function<void(std::string const&)>> members_observers_;
  std::vector<std::function<void(etf::atom const&)>> remora_observers_;
  etf::builder scratch_; // control messages on their way out
  node::functions functions_;
  node::counters counts_;
  base::histogram calls_;
};

} // namespace remora::node
