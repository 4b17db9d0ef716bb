#include "discovery/asking.hpp"

#include "discovery/lookup.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

namespace remora::discovery {

asking::asking(source what, std::size_t slot, context about, options const& o)
    : what_(std::move(what)), label_(describe(what_)), slot_(slot), about_(std::move(about)) {
  if (auto const* const m = std::get_if<multicast>(&what_))
    gossip_ = std::make_unique<gossip>(gossip::settings{.node = about_.own_node,
                                                        .boot_id = about_.boot_id,
                                                        .secret = m->secret,
                                                        .interval = o.announce_interval,
                                                        .members_max = o.limit.members_max,
                                                        .packet_bytes_max = o.limit.packet_bytes_max},
                                       about_.crypto, about_.seed);
  if (auto const* const k = std::get_if<kubernetes>(&what_)) kubernetes_.emplace(*k);
}

void asking::begin(question_id& last_id, base::time_point now, options const& o, effects& out) {
  again_ = false;
  asked_at_ = now;
  nodes_.clear();
  kept_.clear();
  troubles_.clear();
  warning_.reset();
  keeps_connected_ = leaves_out_unready(what_);
  if (kubernetes_) kubernetes_->begin_round();
  if (auto const* const list = std::get_if<node_list>(&what_)) nodes_ = list->nodes;
  ask_all(questions_of(what_, about_.own_node), last_id, now, o, out);
}

void asking::ask_all(std::vector<question> questions, question_id& last_id, base::time_point now,
                     options const& o, effects& out) {
  for (auto& q : questions) {
    auto const id = ++last_id;
    out.emplace_back(ask{id, q});
    open_.emplace(id, open_question{std::move(q), now + o.ask_timeout});
  }
}

bool asking::answered(question_id id, answer const& said, question_id& last_id, base::time_point now,
                      options const& o, effects& out) {
  auto const found = open_.find(id);
  if (found == open_.end()) return false;
  auto const asked = std::move(found->second.asked);
  open_.erase(found);
  auto p = kubernetes_ ? kubernetes_->read(asked, said, about_.own_node, o.limit)
                       : read(what_, asked, said, about_.own_node, o.limit);
  if (p.trouble && p.trouble->retry_after)
    held_until_ = now + std::clamp(*p.trouble->retry_after, retry_after_min, retry_after_max);
  auto more = std::move(p.more);
  add(std::move(p));
  ask_all(std::move(more), last_id, now, o, out);
  return open_.empty();
}

void asking::list_awaited(std::vector<awaited_answer>& out) const {
  for (auto const& [id, q] : open_) {
    auto const* const epmd = std::get_if<epmd_names>(&q.asked);
    out.push_back({epmd != nullptr ? epmd->host : label_});
  }
}

void asking::add(piece p) {
  if (p.warning) warning_ = std::move(p.warning);
  keeps_connected_ = keeps_connected_ || p.keeps_connected;
  nodes_.insert(nodes_.end(), std::make_move_iterator(p.nodes.begin()),
                std::make_move_iterator(p.nodes.end()));
  kept_.insert(kept_.end(), std::make_move_iterator(p.kept.begin()), std::make_move_iterator(p.kept.end()));
  if (p.trouble) troubles_.push_back(std::move(*p.trouble));
}

void asking::receive_events(std::string_view bytes) {
  if (kubernetes_) kubernetes_->list().receive(bytes);
}

bool asking::apply_events(base::time_point now, limits const& limit) {
  auto p = kubernetes_->read_events(about_.own_node, limit);
  if (!p) return false;
  asked_at_ = now;
  nodes_.clear(); // A pause may have left a part of an answer.
  kept_.clear();
  troubles_.clear();
  add(std::move(*p));
  return true;
}

// A multicast group forgets the other side of a partition. Endpoints and the DNS of Kubernetes drop a pod when it begins to
// terminate.
bool asking::omits_running_nodes() const {
  return gossip_ || leaves_out_unready(what_) || (kubernetes_ && kubernetes_->lists_endpoints());
}

bool asking::tick(question_id& last_id, base::time_point now, options const& o, effects& out) {
  bool done = false;
  while (!open_.empty() && open_.begin()->second.until <= now) {
    auto const id = open_.begin()->first;
    out.emplace_back(forget{id});
    auto const ms = std::chrono::duration_cast<std::chrono::milliseconds>(o.ask_timeout).count();
    failed const late{cause::timeout,
                      fmt::format("{}: no answer within {} ms", describe(open_.begin()->second.asked), ms)};
    done = answered(id, late, last_id, now, o, out);
  }
  return done;
}

std::optional<base::time_point> asking::next_deadline() const {
  auto out = held_until_; // No question is open meanwhile.
  if (!open_.empty()) out = open_.begin()->second.until;
  if (auto const* const g = group()) out = base::earliest(out, g->next_deadline());
  return out;
}

bool asking::release_if_due(base::time_point now) {
  if (!held_until_ || now < *held_until_) return false;
  held_until_.reset();
  return true;
}

asking::listing asking::take() {
  listing out{.nodes = std::exchange(nodes_, {}),
              .kept = std::exchange(kept_, {}),
              .trouble = trouble_of(what_, about_.own_node, std::exchange(troubles_, {})),
              .warning = std::exchange(warning_, {}),
              .keeps_connected = keeps_connected_};
  std::sort(out.nodes.begin(), out.nodes.end());
  out.nodes.erase(std::unique(out.nodes.begin(), out.nodes.end()), out.nodes.end());
  return out;
}

void asking::stand(question_id& last_id, effects& out) {
  if (standing_ != 0) {
    standing_trouble_.reset(); // it has lasted since the last round
    return;
  }
  standing_question_ = kubernetes_ ? kubernetes_->watch() : standing_question_of(what_);
  if (!standing_question_) return;
  if (kubernetes_) kubernetes_->list() = {}; // A new watch does not report what was deleted before it.
  standing_ = ++last_id;
  out.emplace_back(ask{standing_, *standing_question_});
}

void asking::hold_standing(base::duration retry_after, base::time_point now) {
  standing_held_until_ = now + std::min(retry_after, retry_after_max);
}

bool asking::close_outdated_watch(effects& out) {
  if (!kubernetes_ || kubernetes_->watch() == standing_question_) return false;
  if (standing_ != 0) out.emplace_back(forget{std::exchange(standing_, 0)});
  return true;
}

void asking::standing_failed(failed why) {
  standing_ = 0;
  standing_trouble_ = std::move(why);
}

void asking::forget_questions(effects& out) {
  for (auto const& [id, q] : open_) out.emplace_back(forget{id});
  open_.clear();
  again_ = false;
}

void asking::close(effects& out) {
  forget_questions(out);
  if (standing_ != 0) out.emplace_back(forget{standing_});
  standing_ = 0;
  standing_trouble_.reset();
}

} // namespace remora::discovery
