#include "hosts/discovery_lines.hpp"

#include "base/overload.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

namespace remora::hosts {

using base::ms_of;

namespace {

std::string_view whose(discovery::side s) { return s == discovery::side::app ? "of the application " : ""; }

node::notice line(std::string_view level, std::string_view event, std::string text,
                  std::vector<std::pair<std::string, std::string>> fields = {}) {
  return {.level = std::string(level),
          .text = std::move(text),
          .event = std::string(event),
          .fields = std::move(fields)};
}

} // namespace

node::notice to_notice(discovery::news const& n) {
  return std::visit(
      base::overload{
          [](discovery::refreshed const& e) {
            return line("debug", "discovery_refreshed", "discovery: " + discovery::describe(e.result),
                        {{"result", std::string(discovery::name_of(e.result.was))},
                         {"nodes", fmt::format("{}", fmt::join(e.result.nodes, " "))}});
          },
          [](discovery::paused const&) { return line("notice", "discovery_paused", "discovery is paused"); },
          [](discovery::resumed const&) {
            return line("notice", "discovery_resumed", "discovery has resumed");
          },
          [](discovery::stopped const&) {
            return line("notice", "discovery_stopped", "discovery has stopped");
          },
          [](discovery::connect_failed const& e) {
            bool const for_people = e.reason == "other_cluster"; // nothing but another setting will help
            return line(for_people ? "warning" : "info", "connect_failed",
                        fmt::format("discovery: the connection {}to {} failed: {}; retrying in {} ms",
                                    whose(e.where), e.node, e.text.empty() ? e.reason : e.text,
                                    ms_of(e.next)),
                        {{"peer", e.node},
                         {"side", std::string(discovery::name_of(e.where))},
                         {"reason", e.reason},
                         {"next_ms", std::to_string(ms_of(e.next))}});
          },
          [](discovery::dropped const& e) {
            return line("notice", "discovery_dropped",
                        fmt::format("discovery: {} is no longer listed, so its connection {}is closed",
                                    e.node, whose(e.where)),
                        {{"peer", e.node}, {"side", std::string(discovery::name_of(e.where))}});
          },
          [](discovery::source_failed const& e) {
            auto const& f = e.failure;
            if (e.is_warning)
              return line("warning", "discovery_warning", fmt::format("discovery: {}: {}", f.source, f.text),
                          {{"source", f.source}, {"detail", f.text}});
            return line(
                "warning", "discovery_failed",
                fmt::format("discovery: {} failed: {}: {}", f.source, discovery::name_of(f.why), f.text),
                {{"source", f.source},
                 {"cause", std::string(discovery::name_of(f.why))},
                 {"detail", f.text}});
          }},
      n);
}

} // namespace remora::hosts
