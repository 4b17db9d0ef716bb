#include "face/entity_screen.hpp"

#include "face/entity_summary.hpp"
#include "face/reading.hpp"
#include "face/screen.hpp"
#include "face/verdict.hpp"

#include <fmt/format.h>

#include <algorithm>

namespace remora::face {

namespace {

std::string heading_of(std::string_view field) {
  std::string out(field);
  std::ranges::replace(out, '_', ' ');
  return out;
}

std::string describe_last_exit(etf::view key) {
  auto const reason = text_of(key, "last_exit");
  return reason.empty() ? "" : fmt::format("{} ago: {}", show_time(number_of(key, "last_exit_ms")), reason);
}

// Columns that have only zeros are left out.
void put_troubled_keys(std::vector<etf::view> const& keys, sheet& to) {
  std::vector<std::string_view> measures;
  std::vector<cell> head{{"  key", paint::dim}, {"node", paint::dim}, {"now", paint::dim}};
  for (auto const measure : key_measures) {
    if (std::ranges::none_of(keys, [&](etf::view key) { return number_of(key, measure) > 0; })) continue;
    measures.push_back(measure);
    head.push_back({heading_of(measure), paint::dim, true});
  }
  head.push_back({"last exit", paint::dim});
  to.row(std::move(head));
  for (auto const key : keys) {
    std::vector<cell> row{
        {"  " + text_of(key, "key")}, {text_of(key, "node")}, {text_of(key, "trouble"), paint::bad}};
    for (auto const measure : measures)
      row.push_back({std::to_string(number_of(key, measure)), paint::plain, true});
    row.push_back({describe_last_exit(key)});
    to.row(std::move(row));
  }
}

void put_kind(etf::view kind, sheet& to) {
  put_shards(kind, to);
  auto const silent = texts_of(kind, "silent");
  if (!silent.empty())
    to.line(fmt::format("  The keys of {} are missing: no answer.", name_a_few(silent)), paint::bad);
  for (auto const p : items_of(kind, "problems"))
    to.line(fmt::format("  {}: {}", text_of(p, "companion"), text_of(p, "text")), paint::bad);
  to.line("");
  if (auto const keys = items_of(kind, "keys"); !keys.empty())
    put_troubled_keys(keys, to);
  else if (silent.empty())
    to.line("  No key has a queue, or has failed in the last hour.");
}

} // namespace

void put_shards(etf::view kind, sheet& to) {
  to.title("Entities: " + text_of(kind, "name"));
  to.line("  " + describe_shards(kind), number_of(kind, "unowned") > 0 ? paint::bad : paint::good);
  for (auto const host : items_of(kind, "hosts"))
    to.row({{"  " + text_of(host, "node")},
            {fmt::format("{} shards", number_of(host, "shards")), paint::plain, true},
            {fmt::format("{} entities", number_of(host, "entities")), paint::plain, true}});
}

sheet show_kinds(etf::view kinds) {
  sheet out;
  auto const all = kinds.map() ? std::vector{kinds} : items_in(kinds);
  if (all.empty()) out.line("This node knows no entities.");
  for (auto const kind : all) put_kind(kind, out);
  return out;
}

sheet show_entity(etf::view entity) {
  sheet out;
  auto const put = [&](std::string_view field, std::string value) {
    out.row({{heading_of(field), paint::dim}, {value.empty() ? "none" : std::move(value)}});
  };
  for (auto const* const field : {"key", "shard", "node", "token", "state"})
    put(field, text_of(entity, field));
  if (auto problem = text_of(entity, "problem"); !problem.empty()) {
    put("problem", std::move(problem));
    return out;
  }
  for (auto const measure : key_measures) put(measure, text_of(entity, measure));
  if (auto const ms = number_of(entity, "waiting_ms"); ms > 0) put("longest wait", show_time(ms));
  if (auto const ms = number_of(entity, "busy_ms"); ms > 0) put("busy for", show_time(ms));
  put("last exit", describe_last_exit(entity));
  return out;
}

} // namespace remora::face
