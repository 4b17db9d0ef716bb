#include "hosts/membership_lines.hpp"

#include <fmt/format.h>

#include <string_view>
#include <variant>

namespace remora::hosts {

namespace {

// Nobody has found it silent. Its connections have ended, which a stop and a crash both cause.
bool has_disconnected(swim::member_changed const& change) {
  return change.what == swim::change::died && change.member.kind == swim::kind::beam && change.by.empty();
}

std::string describe_change(swim::member_changed const& change, bool is_same_run, bool hangs) {
  auto const member = (change.member.kind == swim::kind::beam ? "the VM " : "") + change.member.node;
  auto const witness = change.by.empty() ? "" : ", as reported by " + change.by;
  switch (change.what) {
  case swim::change::joined: return member + (is_same_run ? " is alive again" : " joined the cluster");
  case swim::change::suspected: return member + " is suspect" + witness;
  case swim::change::cleared: return member + " is no longer suspect";
  case swim::change::died:
    if (hangs) return member + " hangs, so membership counts it as dead";
    return member + (has_disconnected(change) ? " is no longer connected" : " is dead" + witness);
  case swim::change::left: return member + " left the cluster";
  case swim::change::updated: return member + " has a new address or metadata";
  case swim::change::forgotten: break;
  }
  return member + " was removed from the member list";
}

// A crash has a warning of its own.
std::string_view level_of_change(swim::member_changed const& change, bool has_ended) {
  if (change.what == swim::change::died && !has_disconnected(change) && !has_ended) return "warning";
  return change.what == swim::change::updated || change.what == swim::change::forgotten ? "debug" : "info";
}

} // namespace

node::notice membership_lines::of(swim::news const& news, std::optional<absences> const& known) {
  if (auto const* const change = std::get_if<swim::member_changed>(&news))
    return of_member(*change, known ? known->find(change->member.node) : std::nullopt);
  node::notice out{.level = "debug", .text = swim::describe(news), .event = "membership"};
  if (auto const* const leader = std::get_if<swim::leader_changed>(&news)) {
    out.text = "the membership API now returns the leader " + leader->node;
    out.event = "leader_by_name";
  }
  if (auto const* const heard = std::get_if<swim::event_heard>(&news))
    out.text =
        fmt::format("{} sent the event {}, with {} bytes", heard->from, heard->name, heard->payload.size());
  if (std::holds_alternative<swim::limit_reached>(news)) out.level = "warning";
  if (auto const* const clash = std::get_if<swim::name_clash>(&news)) {
    out.level = "warning";
    out.event = "name_clash";
    out.fields = {{"peer", clash->node}, {"one", clash->one}, {"other", clash->other}};
  }
  return out;
}

node::notice membership_lines::of_member(swim::member_changed const& change,
                                         std::optional<swim::absence> const& absent) {
  auto const& member = change.member;
  auto const before = creations_of_dead_.extract(member.node);
  if (change.what == swim::change::died) creations_of_dead_.emplace(member.node, member.creation);
  bool const is_same_run = before && member.creation != 0 && before.mapped() == member.creation;
  bool const has_ended = absent && absent->cause != swim::condition::hangs;
  node::notice out{.level = std::string(level_of_change(change, has_ended)),
                   .text = describe_change(change, is_same_run, absent && !has_ended),
                   .event = fmt::format("member_{}", swim::name_of(change.what)),
                   .fields = {{"peer", member.node}}};
  if (!change.by.empty()) out.fields.emplace_back("by", change.by);
  if (absent && (change.what == swim::change::died || change.what == swim::change::suspected))
    out.fields.emplace_back("reason", swim::name_of(absent->cause));
  else if (has_disconnected(change))
    out.fields.emplace_back("reason", "connections_ended");
  return out;
}

} // namespace remora::hosts
