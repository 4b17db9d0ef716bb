// Calls of the registrar's process that change nothing, and that nothing waits for. Unlike those of calls.hpp, they neither
// dial nor watch their node, so an answer may never come.
#pragma once

#include "global/calls.hpp"

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string_view>
#include <utility>

namespace remora::global {

// Subject is the node or the process that a query is about.
template <class Subject>
class queries {
public:
  struct answer {
    Subject subject;
    etf::view reply; // It points into the message.
  };

  queries(state& s, std::string_view server) : s_(s), server_(server) {}

  void ask(Subject const& subject, etf::view request) {
    auto const tag = s_.next_id();
    open_.emplace(tag, subject);
    s_.emit(send{role::registrar, etf::destination(server_, node_of(subject).text()),
                 gen_call(s_.pid(role::registrar), tag, request), false});
  }

  std::optional<answer> take_answer(etf::view message) {
    auto const pair = message.tuple<2>();
    if (!pair) return std::nullopt;
    auto const tag = (*pair)[0].unsigned_integer();
    auto const found = tag ? open_.find(*tag) : open_.end();
    if (found == open_.end() || node_of(found->second) != s_.speaker()) return std::nullopt;
    answer out{std::move(found->second), (*pair)[1]};
    open_.erase(found);
    return out;
  }

  std::set<Subject> unanswered() const {
    std::set<Subject> out;
    for (auto const& [tag, subject] : open_) out.insert(subject);
    return out;
  }

  void abandon() { open_.clear(); }
  void abandon(Subject const& subject) {
    std::erase_if(open_, [&](auto const& call) { return call.second == subject; });
  }

private:
  static etf::atom node_of(etf::atom const& node) { return node; }
  static etf::atom node_of(etf::pid const& process) { return process.node; }

  state& s_;
  std::string_view server_;
  std::map<std::uint64_t, Subject> open_; // By the tag of the call.
};

} // namespace remora::global
