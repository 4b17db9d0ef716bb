// One source while it is asked: its open questions, what their answers said so far, and what stands (a watch,
// a group). A question without an answer in time is answered here: it timed out.
#pragma once

#include "base/time.hpp"
#include "discovery/evidence.hpp"
#include "discovery/gossip.hpp"
#include "discovery/kubernetes.hpp"
#include "discovery/types.hpp"

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

namespace remora::discovery {

class asking {
public:
  static constexpr base::duration retry_after_min = std::chrono::seconds(1);
  static constexpr base::duration retry_after_max = std::chrono::minutes(10);

  struct context {
    std::string own_node;
    std::uint64_t boot_id = 0;
    signer crypto;
    std::uint64_t seed = 0;
  };
  asking(source what, std::size_t slot, context about, options const& o);

  source const& what() const { return what_; }
  std::string const& label() const { return label_; }
  std::size_t slot() const { return slot_; }

  // Asks everything that the source asks. While it is being asked already: once more, when that is done.
  void begin(question_id& last_id, base::time_point now, options const& o, effects& out);
  void begin_again_after() { again_ = open_.empty() ? again_ : true; }
  bool open() const { return !open_.empty(); }
  void list_awaited(std::vector<awaited_answer>& out) const;
  std::span<std::string const> nodes_so_far() const { return nodes_; }
  bool wants_again() const { return again_; }
  base::time_point asked_at() const { return asked_at_; } // The listing is at least as new as this.

  bool asks(question_id id) const { return open_.contains(id); }
  bool stands(question_id id) const { return standing_ == id; }
  // True: that was the last open question, take() has what they said.
  bool answered(question_id id, answer const& said, question_id& last_id, base::time_point now,
                options const& o, effects& out);
  bool tick(question_id& last_id, base::time_point now, options const& o, effects& out);
  std::optional<base::time_point> next_deadline() const;

  // A server has sent Retry-After. Until then the source is not asked, and its trouble stays.
  bool is_held() const { return held_until_.has_value(); }
  bool release_if_due(base::time_point now); // True once, when that time is over.

  struct listing {
    std::vector<std::string> nodes; // sorted, each once
    std::vector<std::string> kept;  // as they came: if they are listed, they stay
    std::optional<failed> trouble;  // none: the listing is complete
    std::optional<failed> warning{};
    bool keeps_connected = false; // No connected node is missing from it.
  };
  listing take();

  // A Kubernetes watch reports each change, so the list need not be fetched again.
  void receive_events(std::string_view bytes);
  bool has_events() const { return kubernetes_ && kubernetes_->list().has_events(); }
  // True: take() has the new listing. False: the source must be asked.
  bool apply_events(base::time_point now, limits const& limit);

  // What stands: set up if it is not, at each round, until it works.
  void stand(question_id& last_id, effects& out);
  void standing_failed(failed why);
  std::optional<failed> const& standing_trouble() const { return standing_trouble_; }
  void hold_standing(base::duration retry_after, base::time_point now);
  bool may_stand(base::time_point now) const { return !is_held() && now >= standing_held_until_; }
  bool close_outdated_watch(effects& out); // True if another resource is to be watched now.
  question_id standing() const { return standing_; }
  gossip* group() { return standing_ != 0 ? gossip_.get() : nullptr; }
  gossip const* group() const { return standing_ != 0 ? gossip_.get() : nullptr; }

  void forget_questions(effects& out);
  void close(effects& out); // these and what stands

  // For the status and the news, kept by the core.
  bool has_answered = false; // One host of several is enough.
  bool has_finished = false; // All its questions have been answered or have failed, at least once.
  std::optional<failure> trouble{};
  std::optional<failure> warning{};
  std::uint64_t answers = 0; // complete or not
  source_evidence evidence{};
  bool omits_running_nodes() const;

private:
  struct open_question {
    question asked;
    base::time_point until;
  };
  void ask_all(std::vector<question> questions, question_id& last_id, base::time_point now, options const& o,
               effects& out);

  void add(piece p);

  source what_;
  std::string label_;
  std::size_t slot_;
  context about_;
  std::map<question_id, open_question> open_; // asked later: has more time
  bool again_ = false;
  base::time_point asked_at_{};
  std::vector<std::string> nodes_;
  std::vector<std::string> kept_;
  std::vector<failed> troubles_;
  std::optional<failed> warning_;
  bool keeps_connected_ = false;
  std::optional<base::time_point> held_until_;
  std::optional<kubernetes_requests> kubernetes_;

  question_id standing_ = 0; // none
  std::optional<question> standing_question_;
  base::time_point standing_held_until_ = base::time_point::min();
  std::optional<failed> standing_trouble_;
  std::unique_ptr<gossip> gossip_;
};

} // namespace remora::discovery
