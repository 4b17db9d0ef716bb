#include "face/entities.hpp"

#include "base/text_file.hpp"
#include "face/entity_summary.hpp"
#include "face/fan_out.hpp"
#include "face/key_spelling.hpp"
#include "face/listing.hpp"
#include "face/reading.hpp"
#include "face/verdict.hpp"
#include "face/views.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <optional>

namespace remora::face {

namespace {

constexpr auto inspection_time = 3 * view_time; // The VM waits up to 5 s for other VMs.

etf::term entities_error(std::string const& why) { return record().add("error", why).take(); }

std::vector<shard::kind_status> kinds_named(subject const& s, std::string const& kind) {
  auto kinds = s.hosts.shards.status();
  std::erase_if(kinds, [&](auto const& one) { return !kind.empty() && one.kind != kind; });
  return kinds;
}

etf::term unknown_kind(subject const& s, std::string const& kind) {
  std::vector<std::string> known;
  for (auto const& one : s.hosts.shards.status()) known.push_back(one.kind);
  return entities_error(fmt::format("{} knows no entities of the kind \"{}\"{}", s.node.name().text(), kind,
                                    known.empty() ? "" : "; it knows " + name_a_few(known)));
}

etf::term own_entity_troubles(subject const& s, std::string const& kind) {
  std::vector<etf::term> out;
  for (auto const& one : kinds_named(s, kind)) {
    record part;
    part.add("name", one.kind).add("closing", one.closing);
    part.add("problems", problems_term(find_entity_problems(s, {one})));
    if (auto const troubles = s.hosts.shards.troubles(one.kind); !troubles.empty())
      part.add("troubles", troubles);
    out.push_back(part.take());
  }
  return etf::make(out);
}

node::task<etf::term> ask_entity_troubles(std::string kind, node::self me, std::string peer) {
  auto const arguments = etf::make(etf::lst(kind));
  auto const answer = co_await me.rpc(etf::atom(peer), "remora", "entity_troubles", arguments, view_time);
  co_return answer ? *answer : etf::make(etf::lst());
}

using troubles_by_node = std::map<std::string, etf::term>;

node::task<troubles_by_node> collect_entity_troubles(node::self me, subject s, std::string kind) {
  // Nodes that only call are asked too, because they know of dropped messages.
  std::vector<std::string> peers;
  for (auto const& peer : s.node.figures())
    if (s.is_remora(peer) && s.node.is_member(peer.name)) peers.emplace_back(peer.name);
  peer_question const ask = std::bind_front(ask_entity_troubles, kind);
  auto answers = co_await ask_each(me, peers, ask);
  answers.emplace(s.node.name().text(), own_entity_troubles(s, kind));
  co_return answers;
}

// A listing shortens a long key, so only the key that it has listed can say what the text stands for.
std::optional<etf::term> find_listed_key(troubles_by_node const& answers, std::string_view shown) {
  for (auto const& [node, parts] : answers)
    for (auto const part : items_in(parts))
      for (auto const row : items_of(part_of(part, "troubles"), "keys"))
        if (auto const key = part_of(row, "key"); !key.empty() && show_name(key) == shown)
          return etf::term(key);
  return std::nullopt;
}

// The terms travel encoded, so that the VM can refuse one that would create atoms.
std::vector<std::string> encode_readings(key_readings const& key) {
  std::vector<std::string> out;
  out.reserve(key.terms.size());
  for (auto const& term : key.terms) out.push_back("\x83" + std::string(base::as_text(term->bytes())));
  return out;
}

constexpr std::string_view doubtful_key =
    "the key was read as a string; if it is another term, write all of it as a literal of Erlang, Elixir or "
    "Gleam, such as {room, 1} or {:room, 1}";

etf::term entity_record(std::string const& kind, etf::view found, bool is_doubtful) {
  record out;
  if (is_doubtful) out.add("doubt", doubtful_key);
  out.add("name", kind).add("key", show_name(part_of(found, "key")));
  for (auto const* const field : {"node", "state", "problem", "last_exit"})
    out.add(field, text_of(found, field));
  for (auto const* const field : {"shard", "token", "waiting_ms", "busy_ms", "last_exit_ms"})
    out.add(field, number_of(found, field));
  for (auto const measure : key_measures) out.add(measure, number_of(found, measure));
  return out.take();
}

} // namespace

node::task<etf::term> survey_entities(node::self me, subject s, std::string kind) {
  auto const answers = co_await collect_entity_troubles(me, s, kind);
  std::vector<etf::term> out;
  for (auto const& one : kinds_named(s, kind))
    out.push_back(summarise_kind(one, s.hosts.shards.routes(one.kind), answers));
  if (kind.empty()) co_return etf::make(out);
  co_return out.empty() ? unknown_kind(s, kind) : out.front();
}

// Only a VM can hash the key. That of this node is the most likely to answer.
node::task<etf::term> inspect_entity(node::self me, subject s, std::string kind, std::string key) {
  auto const kinds = kinds_named(s, kind);
  if (kind.empty() || kinds.empty()) co_return unknown_kind(s, kind);
  auto const& hosts = kinds.front().hosts;
  if (hosts.empty()) co_return entities_error(fmt::format("no node hosts the entities of {}", kind));
  auto const own = std::ranges::find(hosts, s.node.name().text(), &shard::host_status::node);
  auto const vm = own == hosts.end() ? hosts.front().vm : own->vm;
  auto const no_answer =
      entities_error(fmt::format("the VM {} does not answer; ask the companion of another host", vm));
  if (!etf::is_node_text(vm)) co_return no_answer;
  auto readings = read_key(key);
  if (readings.is_doubtful) {
    auto const answers = co_await collect_entity_troubles(me, s, kind);
    if (auto const listed = find_listed_key(answers, base::trim(key))) readings.terms = {*listed};
  }
  auto const arguments = etf::make(etf::lst(kind, encode_readings(readings)));
  auto asking =
      s.hosts.gateway.rpc(me, etf::atom(vm), "remora_entity_inspection", "find", arguments, inspection_time);
  auto const found = co_await std::move(asking);
  if (!found) co_return no_answer;
  bool const is_missed = text_of(*found, "state") == "absent" && text_of(*found, "last_exit").empty();
  co_return entity_record(kind, *found, readings.is_doubtful && is_missed);
}

void install_entities(subject const& s) {
  auto& f = s.node.functions();
  f.add("remora", "entity_troubles", [s](std::string const& kind) { return own_entity_troubles(s, kind); });
  f.add("remora", "entities",
        [s](node::self me, std::string const& kind) { return survey_entities(me, s, kind); });
  f.add("remora", "entity", [s](node::self me, std::string const& kind, std::string const& key) {
    return inspect_entity(me, s, kind, key);
  });
}

} // namespace remora::face
