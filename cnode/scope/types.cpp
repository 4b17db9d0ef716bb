#include "scope/types.hpp"

#include "etf/print.hpp"

#include <fmt/format.h>

namespace remora::scope {

namespace {

std::string text(etf::view v) { return v.empty() ? std::string("-") : etf::print(v, {.bytes_max = 200}); }
std::string text(etf::pid const& p) { return fmt::format("<{}.{}.{}>", p.node.text(), p.id, p.serial); }
std::string_view word(kind k) { return k == kind::name ? "name" : "member of"; }

std::string line(send const& e) {
  auto const whole = e.message->tuple<3>();
  return fmt::format("send {} {}", e.to.text(), text(whole ? (*whole)[2] : *e.message));
}
std::string line(answer const& e) {
  return e.holder.node.empty() ? fmt::format("answer {} {}", e.id, name_of(e.what))
                               : fmt::format("answer {} {} by {}", e.id, name_of(e.what), text(e.holder));
}
std::string line(entered const& e) {
  return fmt::format("entered {} {}: {} {}", word(e.kind), text(e.key), text(e.who), text(e.metadata));
}
std::string line(left const& e) {
  return fmt::format("left {} {}: {}, {}", word(e.kind), text(e.key), text(e.who), name_of(e.why));
}
std::string line(lost const& e) {
  return fmt::format("lost {}: {} to {}", text(e.key), text(e.who), text(e.holder));
}
std::string line(unreachable const& e) {
  return fmt::format("{} {}", e.now ? "unreachable" : "reachable", e.node.text());
}
std::string line(watch const& e) { return fmt::format("watch {}", text(e.who)); }
std::string line(unwatch const& e) { return fmt::format("unwatch {}", text(e.who)); }
std::string line(ask_vm const& e) { return fmt::format("ask_vm {}", e.vm.text()); }
std::string line(refused const& e) { return fmt::format("refused {}: {}", e.node.text(), e.why); }

} // namespace

std::string_view name_of(outcome o) {
  switch (o) {
  case outcome::ok: return "ok";
  case outcome::taken: return "taken";
  case outcome::not_there: return "not_there";
  case outcome::not_local: return "not_local";
  case outcome::key_too_large: return "key_too_large";
  case outcome::metadata_too_large: return "metadata_too_large";
  case outcome::full: return "full";
  case outcome::busy: return "busy";
  case outcome::withdrawn: return "withdrawn";
  case outcome::fenced: return "fenced";
  }
  return "";
}

std::string_view name_of(reason r) {
  switch (r) {
  case reason::dropped: return "dropped";
  case reason::ended: return "ended";
  case reason::conflict: return "conflict";
  case reason::gone: return "gone";
  }
  return "";
}

std::string describe(effect const& e) {
  return std::visit([](auto const& one) { return line(one); }, e);
}

} // namespace remora::scope
