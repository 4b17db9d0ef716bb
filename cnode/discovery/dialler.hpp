// Which links are made, when, and how many at once; and which are ended. It dials for discovery and for the meshes
// of visible and hidden companions, so that one limit holds for all of them (dial_window.hpp).
//
//   down -> waiting -> ready -> dialling -> up      an attempt: its time comes, it gets a place, succeeds, or
//              ^         ^          |        |      fails and waits; after a loss it is ready at once
//              +---------|----------+        |
//                        +-------------------+
//                                   up -> dropping -> down
//
// Back-off has full jitter: the delay is drawn from [0, min(cap, min * 2^n)], so that nodes that lost each
// other at one moment do not dial at one moment. After a loss the cap is fast_max for fast_time: a peer that
// restarts is found again soon after it is reachable. A link that is lost soon after it came up, more than
// flaps_max times one after the other, is not dialled at once any more, and its delays grow to settled_after
// in that time: a peer that takes connections and closes them must not be joined, with all that this costs a
// cluster, five times a second.
//
// The companion dials first, and the VM dials only nodes that the companion is connected to. A VM answers any challenge
// of a node that it dials, and cannot be told to be careful (node/core.hpp, guard_challenges); such a node has proved
// to the companion that it knows the cookie. Of the links that are ready, retries and deferred attempts come last.
// Otherwise those whose other side is up come first, then those that failed least.
//
// A node that has left in order is not dialled for rest_time, unless it is said to be back, or connects by itself.
//
// Where both nodes of a pair want a link, one defers its first attempt. A few nodes probe a lost one and tell their peers,
// which then retry slowly until it is found (dial_roles.hpp). A node that hears from no prober retries fast by itself.
#pragma once

#include "base/random.hpp"
#include "base/time.hpp"
#include "discovery/dial_window.hpp"
#include "discovery/nodes.hpp"
#include "discovery/types.hpp"

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <tuple>
#include <utility>
#include <vector>

namespace remora::discovery {

class dialler {
public:
  // The host has dial_timeout too and says why; this much later the core goes on without an answer.
  static constexpr base::duration outcome_slack = std::chrono::milliseconds(250);
  static constexpr base::duration settled_after = std::chrono::seconds(5); // up so long, it does not flap
  static constexpr unsigned flaps_max = 3;
  static constexpr base::duration rest_time = std::chrono::seconds(30);
  static constexpr std::size_t dialling_max = 1'024; // with and without a place

  dialler(known_nodes& nodes, std::string own_node, std::uint64_t seed)
      : nodes_(nodes), own_(std::move(own_node)), random_(seed) {}

  void use(options const& o) { o_ = &o; }
  void allow(bool dialling); // The meshes are served either way.

  std::optional<std::string> const& app() const { return app_; }
  void app_here(std::string node, base::time_point now);
  void app_gone();

  bool wanted(known_node const& n, side s) const;
  // After something changed of what is wanted of it.
  void reconsider(known_node& n, base::time_point now);
  void reconsider_all(base::time_point now);
  void hurry(base::time_point now); // no back-off: all that are wanted and not up are ready

  void set_need(known_node& n, mesh_needs const& e, base::time_point now);
  void hear_prober(known_node& n, bool is_found, base::time_point now);

  void up(known_node& n, side s, bool dialled_here, base::time_point now, effects& out);
  void down(known_node& n, side s, std::string const& reason, base::time_point now, effects& out);
  void failed(known_node& n, link_failed const& e, base::time_point now, effects& out);
  void rest(known_node& n, base::time_point now);
  void wake(known_node& n);
  void dropped(known_node& n, side s, std::optional<std::string> const& failure, base::time_point now,
               effects& out);
  void spare(known_node& n, side s);
  // Ends the links of ours to a node that is missing.
  void drop_if_missing(known_node& n, base::time_point now, effects& out);

  void tick(base::time_point now, effects& out); // what is due
  void fill(base::time_point now, effects& out); // places that are free
  std::optional<base::time_point> next_deadline() const;
  bool is_behind() const;

  // The round waits for what is under way and for what is ready.
  void begin_waiting();
  void end_waiting();
  std::size_t awaited() const { return awaited_; }
  void
  list_awaited(std::vector<awaited_answer>& out) const; // Also the first attempts before begin_waiting().
  std::vector<unreached> take_drop_failures() { return std::exchange(drop_failures_, {}); }

private:
  using alarm = std::tuple<base::time_point, std::uint64_t, side>;

  void move(known_node& n, side s, phase to, std::optional<base::time_point> timer = {});
  void settle(link& l);
  bool is_asked_for(known_node const& n, side s) const; // Discovery wants the link, or a mesh needs it.
  bool waits_for_companion(known_node const& n, side s) const;
  std::string const& cluster_name() const { return app_ ? *app_ : own_; }
  bool is_listed_itself() const;
  void plan_first_attempt(known_node& n, side s, bool peer_dials_too, base::time_point now);
  void end_backoff(known_node& n);
  base::duration plan_retry(known_node& n, side s, base::time_point now, effects& out);
  base::duration delay(link const& l, base::time_point now);
  base::duration up_to(base::duration longest);
  void fail(known_node& n, link_failed const& e, base::time_point now, effects& out);
  void end_drop(known_node& n, side s, base::time_point now, effects& out);
  void drop_failed(known_node& n, side s, std::string const& reason);

  known_nodes& nodes_;
  std::string own_;
  base::random random_;
  options const* o_ = nullptr;
  std::optional<std::string> app_;
  bool allowed_ = false;

  std::map<alarm, known_node*> timers_;
  std::map<link::place, known_node*> ready_;
  dial_window window_;
  std::optional<base::time_point> window_opens_; // It is set while a ready link waits for the window.
  std::size_t awaited_ = 0;
  std::vector<unreached> drop_failures_;
};

} // namespace remora::discovery
