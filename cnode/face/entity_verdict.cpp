#include "face/entity_verdict.hpp"

#include "face/listing.hpp"
#include "face/reading.hpp"
#include "face/sheet.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <array>

namespace remora::face {

namespace {

constexpr std::int64_t overloaded_queue = 1'000;
constexpr std::int64_t overloaded_wait_ms = 5'000; // It is the default timeout of a call.
constexpr std::int64_t stuck_ms = 10'000;

std::int64_t recent_count(etf::view row, std::string_view counter) {
  return number_of(part_of(row, "recent"), counter);
}

std::int64_t queue_of(etf::view key) { return number_of(key, "queue"); }

bool hangs_in_start(etf::view key) {
  return text_of(key, "state") == "starting" && number_of(key, "busy_ms") >= overloaded_wait_ms;
}
// Its callers give up one after the other, so its queue can be short and young.
bool is_stuck(etf::view key) { return number_of(key, "busy_ms") >= stuck_ms; }

// The backoff leaves up to 5 s between two starts, so there may be only one recent failure.
bool fails_to_start(etf::view key) {
  return hangs_in_start(key) ||
         (recent_count(key, "failed_starts") > 0 && number_of(key, "failed_starts") > 1);
}
bool keeps_crashing(etf::view key) { return recent_count(key, "restarts") >= 3; }
bool is_overloaded(etf::view key) {
  return queue_of(key) >= overloaded_queue || number_of(key, "waiting_ms") >= overloaded_wait_ms ||
         recent_count(key, "expired_calls") >= 3 || is_stuck(key);
}
// A single failure is a problem only if it holds up callers.
bool store_fails(etf::view key) {
  auto const recent = recent_count(key, "store_failures");
  return recent > 0 && (std::max(recent, number_of(key, "store_failures")) > 1 || is_overloaded(key));
}
bool cannot_work(etf::view key) { return fails_to_start(key) || store_fails(key); }
bool loses_messages(etf::view key) { return recent_count(key, "dropped_messages") > 0; }

std::string last_exit_of(etf::view key) { return text_of(key, "last_exit"); }
std::string busy_time_of(etf::view key) { return show_time(number_of(key, "busy_ms")); }
std::string start_trouble_of(etf::view key) {
  return hangs_in_start(key) ? "still starting after " + busy_time_of(key) : last_exit_of(key);
}
std::string backlog_of(etf::view key) {
  if (is_stuck(key))
    return fmt::format("a queue of {}, and stuck in one message for {}", queue_of(key), busy_time_of(key));
  auto const expired = number_of(key, "expired_calls");
  return fmt::format("a queue of {}{}", queue_of(key),
                     expired > 0 ? fmt::format(", in which {} calls have timed out", expired) : "");
}
std::string losses_of(etf::view key) { return fmt::format("{} so far", number_of(key, "dropped_messages")); }

struct entity_symptom {
  problem_kind kind;
  std::string_view label;
  std::string_view verb;
  bool (*has)(etf::view key);
  // So many recent cases are a problem even if they are spread over many keys.
  std::string_view counter;
  std::int64_t spread_min;
  std::string (*detail)(etf::view key);
  std::string_view todo;
  // Keys with this other symptom are left out, because it is the cause.
  bool (*is_explained)(etf::view key) = [](etf::view) { return false; };
  // It is added to the recent cases to find the worst key.
  std::int64_t (*extra_weight)(etf::view key) = [](etf::view) { return std::int64_t{0}; };
};

constexpr std::array<entity_symptom, 5> entity_symptoms{{
    {problem_kind::entity_store, "store fails", "cannot use their store", store_fails, "store_failures", 3,
     last_exit_of,
     "check the database and the connection to it; the VM's log has the beginning and end of each outage"},
    {problem_kind::entity_starts, "fails to start", "fail to start", fails_to_start, "failed_starts", 3,
     start_trouble_of,
     "check what the start function needs, such as its database; a call to the key returns the whole reason"},
    {problem_kind::entity_crashes, "crash loop", "keep crashing", keeps_crashing, "restarts", 20,
     last_exit_of, "fix the code, or the state or message that causes it; the VM's log has the crash report"},
    {problem_kind::entity_overload, "overloaded", "are overloaded", is_overloaded, "expired_calls", 20,
     backlog_of,
     "unless they wait for a slow database, make the handler faster, send less, or spread the work over "
     "more keys; a handler that receives, counts or batches later messages needs mailbox => direct "
     "(Gleam: with_direct_mailbox)",
     cannot_work, queue_of},
    {problem_kind::entity_messages, "drops messages", "have lost messages", loses_messages,
     "dropped_messages", 1, losses_of,
     "the VM's log has the cause; use a call with retries where a message must not be lost"},
}};

// The worst key comes first.
std::vector<etf::view> keys_with(entity_symptom const& symptom, etf::view troubles) {
  bool const is_spread = recent_count(troubles, symptom.counter) >= symptom.spread_min;
  auto keys = items_of(troubles, "keys");
  std::erase_if(keys, symptom.is_explained);
  bool const has_culprit = std::ranges::any_of(keys, symptom.has);
  std::erase_if(keys, [&](etf::view key) {
    return has_culprit ? !symptom.has(key) : !is_spread || recent_count(key, symptom.counter) == 0;
  });
  auto const worst = std::ranges::max_element(keys, {}, [&](etf::view key) {
    return recent_count(key, symptom.counter) + symptom.extra_weight(key);
  });
  if (worst != keys.end()) std::iter_swap(keys.begin(), worst);
  return keys;
}

} // namespace

std::vector<problem> judge_entities(std::string const& kind, etf::view troubles) {
  std::vector<problem> out;
  for (auto const& symptom : entity_symptoms) {
    auto const keys = keys_with(symptom, troubles);
    if (keys.empty()) continue;
    out.push_back({symptom.kind,
                   fmt::format("entities of {} {}: the key {} ({}){}", kind, symptom.verb,
                               show_name(part_of(keys.front(), "key")), symptom.detail(keys.front()),
                               keys.size() > 1 ? ", and others" : ""),
                   fmt::format("`remora entities` lists the keys; {}", symptom.todo)});
  }
  if (auto const why = text_of(troubles, "keep_failure"); !why.empty())
    out.push_back({problem_kind::entity_starts,
                   fmt::format("the keys of {} to keep running cannot be listed: {}", kind, why),
                   "check what the `keep` function needs; the VM's log has each failure"});
  return out;
}

std::string_view trouble_of_key(etf::view key) {
  for (auto const& symptom : entity_symptoms)
    if (symptom.has(key)) return symptom.label;
  return {};
}

} // namespace remora::face
