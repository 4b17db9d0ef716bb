#include "global/lock_expiry.hpp"

#include "global/calls.hpp"

#include <fmt/format.h>

#include <algorithm>

namespace remora::global {

void lock_expiry::update() {
  auto const* const held = s_.locks().global();
  auto const is_own = [&](etf::pid const& holder) { return holder.node == s_.us; };
  // Only lockers use a list as the requester: it holds the lockers of both nodes.
  if (held == nullptr || !held->requester->list() || std::ranges::any_of(held->holders, is_own)) {
    asked_.clear();
    return deadline_.reset();
  }
  bool const is_new = !deadline_ || *requester_ != *held->requester;
  if (!is_new && s_.now() < *deadline_) return;
  requester_ = held->requester;
  deadline_ = s_.now() + s_.opts.call_timeout;
  asked_.clear();
  if (is_new) return;
  auto const holders = held->holders;
  for (auto const& holder : holders)
    if (s_.nodes.is_known(holder.node)) ask(holder);
  if (!asked_.empty()) return;
  deadline_.reset();
  for (auto const& holder : holders) release(holder);
}

// A native member has no such table, and unlocks by itself (calls.hpp).
void lock_expiry::ask(etf::pid const& locker) {
  auto const tag = s_.next_id();
  asked_.emplace(tag, locker);
  auto const request = etf::make(etf::tup(etf::am("call"), etf::am("ets"), etf::am("member"),
                                          etf::lst(etf::am("global_pid_ids"), locker), etf::am("user")));
  s_.emit(send{role::registrar, etf::destination("rex", locker.node.text()),
               gen_call(s_.pid(role::registrar), tag, *request), false});
}

bool lock_expiry::heard(etf::view message) {
  auto const reply = message.tuple<2>();
  auto const tag = reply ? (*reply)[0].unsigned_integer() : std::nullopt;
  auto const found = tag ? asked_.find(*tag) : asked_.end();
  if (found == asked_.end() || found->second.node != s_.speaker()) return false;
  if ((*reply)[1].is_atom("false")) release(found->second);
  asked_.erase(found);
  return true;
}

void lock_expiry::release(etf::pid const& locker) {
  s_.log(notice::level::warning,
         fmt::format("global: freed a lock that {} held without joining", locker.node.text()));
  s_.del_lock(*etf::make(etf::am("global")), *requester_, locker);
}

} // namespace remora::global
