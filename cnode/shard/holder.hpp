// A node's part for one kind that its VM uses: it campaigns for the assigned shards, and lends their leases to the VM.
//
// A shard is released only when the VM has reported that its processes are gone, when the VM has exited, or when the last lease
// that the VM was given has run out. So a VM that hangs, a lost connection and a crashed process are one case.
// Only a node that is alone waits for its VM without a limit.
#pragma once

#include "shard/catch_up.hpp"
#include "shard/fitness.hpp"
#include "shard/messages.hpp"
#include "shard/table.hpp"

#include <algorithm>
#include <map>
#include <optional>
#include <string>
#include <vector>

namespace remora::shard {

class holder {
public:
  // The first version is random, so that a report about another holder's view confirms nothing.
  holder(report first, std::uint64_t first_version);

  // Another VM, or another count, has to wait until this holder has no shards.
  bool is_for(report const& r) const;
  bool has_shards() const { return !shards_.empty(); }
  bool is_current(report const& r) const { return r.seen == version_; }
  bool has_expired(base::time_point now) const { return !is_awaiting_vm() && now >= expires_; }
  void await_vm(bool is_on) { awaits_vm_ = is_on; }
  void prolong(base::time_point until) { expires_ = std::max(expires_, until); }

  void reported(report const& r, table const& rows, base::time_point now, effects& out);
  void reported(starts_reported const& e, base::time_point now) { fitness_.record(e, now); }
  void assigned(wire::assignment const& a, base::time_point now, effects& out);
  void held(election_name const& name, std::uint64_t token, effects& out);
  void campaign_failed(election_name const& name, effects& out);
  void withdraw_host(effects& out);
  void election_stopped(effects& out);
  void release_all(effects& out);
  void peer_came(std::string const& node, base::time_point now, effects& out);
  void repeat_catching_up(std::string const& node, effects& out) const;

  // It follows all of the above, and each change of the table.
  void reconcile(table const& rows, obstacle const& in_the_way, base::time_point now, effects& out);
  shard::answer answer(report const& r);

  std::optional<base::time_point> next_deadline() const;
  number count() const { return last_.count; }
  start_record starts() const { return fitness_.summary(); }
  bool is_catching_up() const { return told_catching_up_; }
  std::vector<lease> leased() const;
  void complete(kind_status& status, base::time_point now) const;

private:
  // A shard only goes forward, and the code compares phases by this order.
  enum class phase : std::uint8_t {
    wanted, // This node campaigns for it.
    won,    // It is held, but the table does not show that yet.
    running,
    closing, // Its lease is still renewed, while the VM hands it off.
    lost     // It has no lease.
  };
  struct shard_state {
    holder::phase phase = phase::wanted;
    std::uint64_t token = 0;
    std::uint64_t last_run_in = 0; // No view after this version has it in `run`.
    base::time_point wanted_until{};
  };

  bool is_awaiting_vm() const { return awaits_vm_ && has_shards(); }
  std::string host_name() const { return to_text({last_.kind, last_.count, 0, last_.vm}); }
  std::string shard_name(number shard) const { return to_text({last_.kind, last_.count, shard}); }
  void release_if(auto const& is_done, effects& out);
  void advance_shards(table const& rows, base::time_point now, effects& out);
  void send_census(base::time_point now, effects& out);
  void tell_catching_up(effects& out);
  view make_view(table const& rows, obstacle const& in_the_way) const;

  report last_;
  bool is_campaigning_ = false; // It is about the host's name, as is the next.
  bool is_host_ = false;
  std::map<number, shard_state> shards_;
  view view_;
  std::uint64_t version_;
  // The VM has reported or been woken since its last answer, so it needs no other `wake`.
  bool is_awake_ = false;
  base::time_point expires_{};
  bool awaits_vm_ = false;
  std::optional<base::time_point> first_campaign_ends_;
  fitness fitness_;
  start_record told_starts_;
  catch_up catch_up_;
  bool has_names_ = true;
  bool told_catching_up_ = false;
  std::optional<base::time_point> census_at_;
  base::time_point problem_since_{};
};

} // namespace remora::shard
