#include "io/login_limit.hpp"

#include <algorithm>
#include <map>
#include <string_view>
#include <utility>

namespace remora::io {

namespace {

std::vector<login_limit::place> repeats_among(std::vector<login_limit::place> const& attempts) {
  std::vector<login_limit::place> out;
  std::map<std::string_view, base::time_point> repeats_until;
  for (auto const& one : attempts) {
    auto& until = repeats_until[one->address];
    if (one->began_at < until)
      out.push_back(one);
    else
      until = one->began_at + login_limit::patience;
  }
  return out;
}

} // namespace

login_limit::place login_limit::admit(attempt newcomer) {
  auto const at = newcomer.began_at;
  auto admitted = std::make_shared<attempt const>(std::move(newcomer));
  if (auto open = open_attempts(); open.size() == attempts_max) {
    open.push_back(admitted);
    auto victims = repeats_among(open);
    // Only a first try at an address is worth an attempt that a statement still waits for.
    bool const is_urgent = std::erase(victims, admitted) == 0 && at < admitted->wanted_by;
    auto const age_min = victims.empty() ? patience : patience_with_repeat;
    // The oldest always stays, for a server that needs even longer.
    if (victims.empty()) victims.assign(open.begin() + 1, open.end() - 1);
    auto const victim = std::ranges::find_if(victims, [&](place const& one) {
      return at - one->began_at >= age_min && (is_urgent || at >= one->wanted_by);
    });
    if (victim == victims.end()) return nullptr;
    end(*victim);
  }
  attempts_.push_back(admitted);
  return admitted;
}

void login_limit::end_overdue_repeats(base::time_point at) {
  for (auto const& one : repeats_among(open_attempts()))
    if (at >= one->wanted_by) end(one);
}

std::vector<login_limit::place> login_limit::open_attempts() {
  std::erase_if(attempts_, [](auto const& one) { return one.expired(); });
  return {attempts_.begin(), attempts_.end()};
}

void login_limit::end(place const& victim) {
  std::erase_if(attempts_, [&](auto const& one) { return one.lock() == victim; });
  victim->end();
}

} // namespace remora::io
