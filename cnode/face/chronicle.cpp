#include "face/chronicle.hpp"

#include "base/utf8.hpp"
#include "face/reasons.hpp"
#include "shard/names.hpp"

#include <boost/json/object.hpp>
#include <boost/json/serialize.hpp>

#include <algorithm>

namespace remora::face {

namespace {

std::string cut(std::string_view text) {
  return base::to_valid_utf8(text.substr(0, chronicle::text_bytes_max));
}

// Debug lines are not kept, but for the steps of membership and election: they are a story.
bool belongs(happening const& h) {
  bool const is_visit =
      (h.event == "peer_up" || h.event == "peer_down") &&
      std::ranges::any_of(h.fields, [](auto const& field) { return field.first == "command"; });
  if (is_visit) return false; // A probe comes every few seconds, and would bury all other events.
  auto const names_a_shard = [](auto const& field) {
    return field.first == "name" && shard::parse_name(field.second);
  };
  if (h.event == "election" && std::ranges::any_of(h.fields, names_a_shard))
    return false; // They are summed up.
  return h.level != "debug" || h.event.starts_with("member") || h.event == "election";
}

} // namespace

void chronicle::add(happening const& h, base::time_point now, std::int64_t unix_ms) {
  bool const bad = h.level == "warning" || h.level == "error";
  if (!bad && (!keeps_ || !belongs(h))) return;
  std::string_view why;
  for (auto const& [key, value] : h.fields)
    if (key == "reason") why = value;
  if (!gates_.pass(h.event, why, now, std::min(h.text.size(), text_bytes_max))) return;
  if (bad) {
    if (warnings_.size() >= warnings_max) warnings_.pop_front();
    warnings_.push_back({unix_ms, std::string(h.level), std::string(h.event), cut(h.text)});
  }
  if (!keeps_ || !belongs(h)) return;

  boost::json::object line;
  line["n"] = ++last_;
  line["t"] = unix_ms;
  line["level"] = h.level;
  line["event"] = h.event;
  line["text"] = cut(h.text);
  for (auto const& [key, value] : h.fields)
    if (!value.empty()) line[cut(key)] = cut(value);
  auto const* const cause = find_reason(why);
  if (auto const* const known = cause != nullptr ? cause : find_reason(h.event)) {
    line["means"] = known->means;
    line["todo"] = known->todo;
  }
  events_.push_back({now, base::to_json_line(boost::json::serialize(line))});
  bytes_ += events_.back().json.size();
  drop_old(now);
}

void chronicle::drop_old(base::time_point now) {
  while (!events_.empty() &&
         (events_.size() > events_max || bytes_ > bytes_max || now - events_.front().at > kept)) {
    bytes_ -= events_.front().json.size();
    events_.pop_front();
  }
}

std::string chronicle::after(std::uint64_t& seen, std::size_t bytes) const {
  auto const first = last_ - events_.size() + 1;
  auto next = std::max(seen + 1, first);
  std::string out;
  while (next <= last_ && out.size() < bytes) {
    out += events_[static_cast<std::size_t>(next - first)].json;
    out += '\n';
    ++next;
  }
  seen = next - 1;
  return out;
}

} // namespace remora::face
