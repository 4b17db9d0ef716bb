#include "global/lock_expiry.hpp"

#include <fmt/format.h>

#include <algorithm>

namespace remora::global {

namespace {

// It is {current_function, {Module, Function, Arity}}.
bool is_idle_part_of_global(etf::view process_info) {
  auto const pair = process_info.tuple<2>();
  auto const at = pair ? (*pair)[1].tuple<3>() : std::nullopt;
  return at && (*at)[0].is_atom("global") &&
         ((*at)[1].is_atom("loop_the_locker") || (*at)[1].is_atom("loop_the_registrar"));
}

} // namespace

void lock_expiry::update() {
  auto const* const held = s_.locks().global();
  auto const is_own = [&](etf::pid const& holder) { return holder.node == s_.us; };
  if (held == nullptr || std::ranges::any_of(held->holders, is_own)) {
    asked_.abandon();
    return deadline_.reset();
  }
  bool const is_new = !deadline_ || *requester_ != *held->requester;
  if (!is_new && s_.now() < *deadline_) return;
  requester_ = held->requester;
  deadline_ = s_.now() + s_.opts.call_timeout;
  asked_.abandon();
  if (is_new) return;
  auto const holders = held->holders;
  // Only lockers use a list as the requester: it holds the lockers of both nodes.
  bool const expires = requester_->list() && std::ranges::none_of(holders, [&](etf::pid const& holder) {
                         return s_.nodes.is_known(holder.node);
                       });
  if (expires) deadline_.reset();
  for (auto const& holder : holders) expires ? release(holder) : ask(holder);
}

// A native holder never counts as idle, and unlocks by itself (calls.hpp).
void lock_expiry::ask(etf::pid const& holder) {
  asked_.ask(holder, *rpc_request("erlang", "process_info", holder, etf::am("current_function")));
}

bool lock_expiry::heard(etf::view message) {
  auto const answer = asked_.take_answer(message);
  if (!answer) return false;
  if (is_idle_part_of_global(answer->reply)) release(answer->subject);
  return true;
}

void lock_expiry::release(etf::pid const& holder) {
  s_.log(notice::level::warning,
         fmt::format("global: freed a lock that {} had left behind", holder.node.text()));
  s_.del_lock(*etf::make(etf::am("global")), *requester_, holder);
}

} // namespace remora::global
