#include "swim/types.hpp"

#include "base/address.hpp"
#include "base/overload.hpp"
#include "swim/messages.hpp"

#include <fmt/format.h>

#include <algorithm>

namespace remora::swim {

namespace {

template <class Enum, std::size_t N>
std::string_view word(std::array<std::string_view, N> const& words, Enum e) {
  return words.at(static_cast<std::size_t>(e));
}

} // namespace

std::string_view name_of(kind k) { return k == kind::remora ? "remora" : "beam"; }
std::string_view name_of(status s) {
  return word(std::array<std::string_view, 4>{"alive", "suspect", "dead", "left"}, s);
}
std::string_view name_of(change c) {
  return word(std::array<std::string_view, 7>{"joined", "suspected", "cleared", "died", "left", "updated",
                                              "forgotten"},
              c);
}

std::string describe(address const& a) {
  if (a.port == 0) return "nowhere";
  bool const v4 = std::equal(ipv4_prefix.begin(), ipv4_prefix.end(), a.ip.begin());
  base::ip_address ip{.v6 = !v4, .bytes = a.ip};
  if (!v4) return fmt::format("[{}]:{}", base::write_address(ip), a.port);
  std::copy(a.ip.end() - 4, a.ip.end(), ip.bytes.begin());
  return fmt::format("{}:{}", base::write_address(ip), a.port);
}

std::string describe(event const& e) {
  return std::visit(
      base::overload{
          [](start const&) { return std::string("start"); },
          [](tick const&) { return std::string("tick"); },
          [](packet const& p) {
            return fmt::format("packet from {}: {}", describe(p.from), describe_message(p.bytes));
          },
          [](peer_message const& p) {
            return fmt::format("message from {}: {}", p.node, describe_message(p.bytes));
          },
          [](peer_up const& p) { return fmt::format("peer_up {} {}", p.node, p.creation); },
          [](joins_wait const& j) { return fmt::format("joins_wait {}", j.nodes.size()); },
          [](peer_is_silent const& p) { return "peer_is_silent " + p.node; },
          [](peer_down const& p) { return fmt::format("peer_down {}: {}", p.node, p.reason); },
          [](beam_answered const& b) { return fmt::format("beam_answered {} {}", b.node, b.id); },
          [](app_here const& a) { return "app_here " + a.node; },
          [](app_gone const&) { return std::string("app_gone"); },
          [](configure const&) { return std::string("configure"); },
          [](set_metadata const& m) { return fmt::format("set_metadata, {} bytes", m.bytes.size()); },
          [](user_event const& u) {
            return fmt::format("user_event {}, {} bytes", u.name, u.payload.size());
          },
          [](hearsay const& h) {
            return fmt::format("hearsay {} {} {}", h.node, name_of(h.status), h.incarnation);
          },
          [](tell_hearsay const& t) {
            return fmt::format("tell_hearsay {}, {} entries", t.to, t.entries.size());
          },
          [](renew const&) { return std::string("renew"); },
          [](leave const&) { return std::string("leave"); },
      },
      e);
}

std::string describe(news const& n) {
  return std::visit(base::overload{
                        [](member_changed const& c) {
                          auto out = fmt::format("{} {}", name_of(c.what), c.member.node);
                          if (c.member.kind == kind::beam) out += " (beam)";
                          if (!c.by.empty()) out += " by " + c.by;
                          return out;
                        },
                        [](event_heard const& e) {
                          return fmt::format("event {} of {}, {} bytes", e.name, e.from, e.payload.size());
                        },
                        [](leader_changed const& l) { return "leader " + l.node; },
                        [](limit_reached const& l) { return "limit: " + l.text; },
                        [](name_clash const& c) {
                          return fmt::format(
                              "two nodes are called {}: {}, and {}; give one of them another name", c.node,
                              c.one, c.other);
                        },
                    },
                    n);
}

std::string describe(effect const& e) {
  return std::visit(
      base::overload{
          [](send_packet const& s) {
            return fmt::format("send {} {}", describe(s.to), describe_message(s.bytes));
          },
          [](send_peer const& s) { return fmt::format("tell {} {}", s.node, describe_message(s.bytes)); },
          [](probe_beam const& p) { return fmt::format("probe_beam {} {}", p.node, p.id); },
          [](expel const& x) { return "expel " + x.node; },
          [](tell const& t) { return "news: " + describe(t.news); },
      },
      e);
}

} // namespace remora::swim
