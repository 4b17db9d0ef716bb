// Places the shards of entities. Each shard is a named election, which gives it one owner, a lease and a fencing token. This
// core decides who campaigns for which (planner.hpp), and when a shard may run or be released (holder.hpp).
#pragma once

#include "base/random.hpp"
#include "shard/holder.hpp"
#include "shard/move_log.hpp"
#include "shard/planner.hpp"
#include "shard/table.hpp"
#include "shard/types.hpp"

#include <map>
#include <optional>
#include <string>
#include <vector>

namespace remora::shard {

class core {
public:
  core(std::string node, std::uint64_t seed);

  void handle(event const& e, base::time_point now, effects& out);
  std::optional<base::time_point> next_deadline() const;

  bool is_used(std::string const& kind) const;
  std::vector<lease> leased(std::string const& kind) const;
  std::vector<route> routes(std::string const& kind) const;
  std::vector<kind_status> status(base::time_point now) const;

private:
  struct kind_state {
    shard::table table{};
    std::optional<shard::planner> planner{};
    std::optional<shard::holder> holder{};
    shard::rollout rollout{};
    move_log moves{};
    shard::losses losses{};
    bool has_changed = false; // The table changes a row at a time, so the work waits for the next tick.
  };

  void on(tick const&, effects& out);
  void on(leader_changed const& e, effects& out);
  void on(election_stopped const&, effects& out);
  void on(alone_changed const& e, effects& out);
  void on(name_led const& e, effects& out);
  void on(name_held const& e, effects& out);
  void on(campaign_failed const& e, effects& out);
  void on(asked_back const& e, effects& out);
  void on(peer_up const& e, effects& out);
  void on(peer_down const& e, effects& out);
  void on(message const& e, effects& out);
  void on(report const& e, effects& out);
  void on(vm_ended const&, effects& out);
  void on(losses_reported const& e, effects& out);
  void on(starts_reported const& e, effects& out);

  holder* change_holder(std::string const& kind);
  std::optional<std::string> find_refusal(report const& r) const;
  std::size_t names_in_use() const;
  void follow_rollout(std::string const& kind, kind_state& state, effects& out);
  std::optional<base::time_point> deadline_of(kind_state const& state) const;
  void reconcile(std::string const& kind, kind_state& state, effects& out);
  void plan(std::string const& kind, kind_state& state, effects& out);
  static void end_holder(kind_state& state, effects& out);
  obstacle find_obstacle() const;

  std::string node_;
  base::random random_;
  bool has_election_ = false;
  bool is_alone_ = false;
  leader_changed leader_;
  base::time_point led_since_{};
  std::map<std::string, kind_state> kinds_;
  base::time_point now_{};
};

} // namespace remora::shard
