#include "io/event.hpp"

#include "etf/print.hpp"

namespace remora::io {

namespace {

// A probe comes every few seconds.
event marked(event e, bool is_command) {
  if (!is_command) return e;
  e.level = level::debug;
  e.fields.emplace_back("command", "true");
  return e;
}

level level_of(std::string const& otp) {
  if (otp == "debug") return level::debug;
  if (otp == "info") return level::info;
  if (otp == "notice") return level::notice;
  if (otp == "warning") return level::warning;
  return level::error;
}

struct converter {
  std::string text;

  event operator()(node::dial const& e) const { return {level::debug, "dial", text, {{"peer", e.node}}}; }
  event operator()(node::hang_up const&) const { return {level::debug, "hang_up", text, {}}; }
  event operator()(node::resume_reading const&) const { return {level::debug, "resume_reading", text, {}}; }
  event operator()(node::peer_up const& e) const {
    auto const peer = (e.hidden ? "the hidden node " : "") + e.node;
    auto const sentence = e.incoming ? peer + " connected to this node" : "this node connected to " + peer;
    return marked(
        {level::info, "peer_up", sentence, {{"peer", e.node}, {"hidden", e.hidden ? "true" : "false"}}},
        e.command);
  }
  event operator()(node::peer_down const& e) const {
    auto const sentence =
        "the connection to " + e.node + " is down: " + e.reason + (e.detail.empty() ? "" : ": " + e.detail);
    return marked(
        {level::info, "peer_down", sentence, {{"peer", e.node}, {"reason", e.reason}, {"detail", e.detail}}},
        e.command);
  }
  event operator()(node::handshake_failed const& e) const {
    return {level::warning,
            "handshake_failed",
            text,
            {{"peer", e.node}, {"reason", e.reason}, {"detail", e.detail}, {"cause", e.word}}};
  }
  event operator()(node::dial_failed_notice const& e) const {
    return {level::warning, "dial_failed", text, {{"peer", e.node}, {"reason", e.reason}}};
  }
  event operator()(node::process_crashed const& e) const {
    auto const reason = etf::print(e.reason);
    return {
        level::error, "process_crashed", text + ": " + reason, {{"process", e.process}, {"reason", reason}}};
  }
  event operator()(node::vital_ended const& e) const {
    return {level::error, "vital_ended", text, {{"process", e.process}, {"reason", etf::print(e.reason)}}};
  }
  event operator()(node::output const& e) const { return {level::info, "output", e.text, {}}; }
  event operator()(node::notice const& e) const { return {level_of(e.level), e.event, text, e.fields}; }
  event operator()(node::remote_log const& e) const {
    return {level_of(e.level), "remote_log", text, {{"peer", e.node}}};
  }
};

} // namespace

std::string_view name_of(level l) {
  switch (l) {
  case level::debug: return "debug";
  case level::info: return "info";
  case level::notice: return "notice";
  case level::warning: return "warning";
  case level::error: return "error";
  }
  return "info";
}

event to_event(node::effect const& e) { return std::visit(converter{node::describe(e)}, e); }

} // namespace remora::io
