#include "relink/frames.hpp"

#include "base/overload.hpp"
#include "remora.h"

namespace remora::relink {

namespace {

// The program makes its pids with its own creation, so they never collide with those of the node's services.
bool is_of_program(node::core& node, etf::view address) {
  if (auto const pid = address.borrow_pid()) return pid->creation != node.creation();
  auto const name = address.atom_text();
  if (!name || name == node::fan_out_name || name == node::sign_of_life_name) return false;
  return node.options().hidden || node.find_registered(*name) == nullptr;
}

bool is_ping(etf::view name, etf::view message) {
  if (!name.is_atom("net_kernel")) return false;
  auto const call = message.tuple<3>();
  auto const request = call ? (*call)[2].tuple<2>() : std::nullopt;
  return request && (*request)[0].is_atom("is_auth");
}

} // namespace

std::optional<etf::term> control_for_program(node::core& node, dist::signal const& signal) {
  using result = std::optional<etf::term>;
  auto const pass = [&](etf::view to, auto const&... fields) {
    return is_of_program(node, to) ? etf::make(etf::tup(fields...)) : result();
  };
  auto const reason = [&](auto const& exit) { return exit.reason.empty() ? *signal.payload : exit.reason; };
  auto const no_cookie = etf::am("");
  return std::visit(
      base::overload{
          [&](dist::send const& m) { return pass(m.to, ERL_SEND, no_cookie, m.to); },
          [&](dist::reg_send const& m) {
            return is_ping(m.name, signal.payload) ? result()
                                                   : pass(m.name, ERL_REG_SEND, m.from, no_cookie, m.name);
          },
          [&](dist::link const& m) { return pass(m.to, ERL_LINK, m.from, m.to); },
          [&](dist::unlink const& m) { return pass(m.to, ERL_UNLINK, m.from, m.to); },
          [&](dist::unlink_id const& m) { return pass(m.to, ERL_UNLINK, m.from, m.to); },
          [&](dist::group_leader const& m) { return pass(m.to, ERL_GROUP_LEADER, m.leader, m.to); },
          [&](dist::exit const& m) { return pass(m.to, ERL_EXIT, m.from, m.to, reason(m)); },
          [&](dist::exit2 const& m) { return pass(m.to, ERL_EXIT2, m.from, m.to, reason(m)); },
          [&](dist::monitor_p const& m) { return is_of_program(node, m.target) ? etf::term() : result(); },
          [](auto const&) { return result(); },
      },
      signal.control);
}

void push_frame(dist::outbox& out, etf::view control, dist::signal const& signal) {
  bool const has_message = std::holds_alternative<dist::send>(signal.control) ||
                           std::holds_alternative<dist::reg_send>(signal.control);
  out.push(0, control.bytes(), has_message ? signal.payload : dist::payload());
}

} // namespace remora::relink
