#include "global/calls.hpp"

#include <algorithm>

namespace remora::global {

using etf::am;
using etf::imp;

void calls::ask(etf::atom const& node, etf::view request, etf::term undo, std::string_view server) {
  etf::destination const to(server, node.text());
  if (watched_.insert(node).second) s_.emit(watch{as_, etf::destination(server_name, node.text())});
  in_round_ = true;
  auto const tag = s_.next_id();
  open_.push_back({tag, node, std::move(undo)});
  s_.emit(send{as_, to, gen_call(s_.pid(as_), tag, request), false}); // the watch dials
}

void calls::tell(etf::atom const& node, etf::view request) {
  etf::destination const to(server_name, node.text());
  // Gone, or dialled just now for what was asked before: then this has to follow it, or a lock that nobody holds would stay.
  // No reference of such a node can be made yet, so it answers, to nobody.
  if (node != s_.us && !s_.nodes.is_up(node))
    return s_.emit(send{as_, to, gen_call(s_.pid(as_), s_.next_id(), request), false});
  etf::reference const nobody{.node = node, .creation = s_.creation_of(node), .count = 3, .words = {}};
  s_.emit(send{as_, to, gen_call(s_.pid(as_), imp(am("alias"), nobody), request), false});
}

bool calls::heard(etf::view message) {
  auto const pair = message.tuple<2>();
  if (!pair) return false;
  auto const tag = (*pair)[0].unsigned_integer();
  if (!tag) return false;
  auto const is_answered = [&](call const& c) {
    return c.tag == *tag && c.node == s_.speaker(); // the node that was asked answers
  };
  if (auto const found = std::ranges::find_if(open_, is_answered); found != open_.end()) {
    replies_.emplace_back(found->node, etf::term((*pair)[1]));
    open_.erase(found);
    return true;
  }
  if (auto const late = std::ranges::find_if(unanswered_, is_answered); late != unanswered_.end()) {
    if ((*pair)[1].is_atom("true")) granted_late_.push_back(std::move(*late));
    unanswered_.erase(late);
    if (!in_round_) undo_late_grants();
  }
  return false;
}

void calls::give_up(call c) {
  if (c.undo.empty()) return;
  if (unanswered_.size() >= s_.opts.limit.unanswered_max) unanswered_.pop_front();
  unanswered_.push_back(std::move(c));
}

void calls::undo_late_grants() {
  for (auto const& c : std::exchange(granted_late_, {})) tell(c.node, *c.undo);
}

bool calls::gone(etf::atom const& node) {
  for (auto const& c : open_)
    if (c.node == node) give_up(c);
  return std::erase_if(open_, [&](call const& c) { return c.node == node; }) > 0;
}

std::vector<etf::atom> calls::silent() const {
  std::vector<etf::atom> out;
  for (auto const& [tag, node, undo] : open_)
    if (std::find(out.begin(), out.end(), node) == out.end()) out.push_back(node);
  return out;
}

void calls::abandon() {
  for (auto& c : open_) give_up(std::move(c));
  open_.clear();
  replies_.clear();
}

void calls::end() {
  abandon();
  for (auto const& node : watched_) s_.emit(unwatch{as_, etf::destination(server_name, node.text())});
  watched_.clear();
  in_round_ = false;
  undo_late_grants();
}

} // namespace remora::global
