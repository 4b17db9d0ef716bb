// The API server's side of one Lease. Requests and answers are delayed, and lost during an outage.
#pragma once

#include "sim/election_world.hpp"

namespace remora::sim {

class lease_server {
public:
  explicit lease_server(election_world& world) : world_(world) {}

  bool is_down = false;
  election_world::host const* unreachable_from = nullptr;

  // These are edits from outside, as with kubectl.
  void add_label() {
    edit([](raft::lease_record&) {});
  }
  void clear_holder() {
    edit([&](raft::lease_record& r) {
      r.is_released = r.is_released || world_.mutated("trusted_clear");
      r.holder.clear();
    });
  }
  void shorten() {
    edit([](raft::lease_record& r) { r.duration = std::chrono::milliseconds(100); });
  }
  void remove() { stored_.reset(); }
  void back_up() { backup_ = stored_; }
  void restore() {
    stored_ = backup_;
    add_label();
  }

  void receive(election_world::host& from, raft::lease_request const& request) {
    if (&from == unreachable_from) return;
    world_.after(delay(), [this, &from, life = from.life, request] {
      if (is_down && world_.chance(90)) return;
      auto const answer = serve(request);
      if (is_down) return;
      world_.after(delay(), [this, &from, life, answer] {
        if (from.life == life) world_.deliver(from, answer);
      });
    });
  }

private:
  void edit(auto const& change) {
    if (!stored_) return;
    change(*stored_);
    stored_->version = std::to_string(++version_);
  }

  base::duration delay() {
    using namespace std::chrono_literals;
    return world_.between(1ms, is_down ? 2s : 10ms);
  }

  raft::lease_answer serve(raft::lease_request const& r) {
    using raft::lease_outcome;
    if (!stored_ && r.verb != raft::lease_verb::create) return {r.id, lease_outcome::missing};
    if (r.verb == raft::lease_verb::get) return {r.id, lease_outcome::found, *stored_};
    if (stored_ && stored_->version != r.record.version && !world_.mutated("blind_writes"))
      return {r.id, lease_outcome::conflict};
    stored_ = r.record;
    stored_->version = stored_->renewal = std::to_string(++version_);
    return {r.id, lease_outcome::found, *stored_};
  }

  election_world& world_;
  std::optional<raft::lease_record> stored_;
  std::optional<raft::lease_record> backup_;
  std::uint64_t version_ = 0;
};

} // namespace remora::sim
