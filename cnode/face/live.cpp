#include "face/live.hpp"

#include "etf/json.hpp"
#include "face/record.hpp"
#include "face/report.hpp"
#include "face/services.hpp"
#include "face/views.hpp"

#include <fmt/format.h>

#include <charconv>
#include <utility>

namespace remora::face {

namespace {

// Each line of JSON is a line of data; a message ends with an empty line.
std::string as_message(std::string_view event, std::string_view lines, std::string_view id = {}) {
  auto out = fmt::format("event: {}\n", event);
  if (!id.empty()) out += fmt::format("id: {}\n", id);
  while (!lines.empty()) {
    auto const end = std::min(lines.find('\n'), lines.size());
    out += "data: ";
    out += lines.substr(0, end);
    out += '\n';
    lines.remove_prefix(std::min(end + 1, lines.size()));
  }
  return out + '\n';
}

} // namespace

struct live::viewer {
  viewer(std::shared_ptr<shared> in, std::uint64_t last) : all(std::move(in)), seen(last) { ++all->viewers; }
  viewer(viewer const&) = delete;
  viewer& operator=(viewer const&) = delete;
  ~viewer() { --all->viewers; }

  std::string next() {
    build(all);
    std::string out;
    auto const before = seen;
    if (auto const lines = all->of.events->after(seen, events_bytes); seen > before)
      out += as_message("log", lines, all->id_prefix + std::to_string(seen));
    if (std::exchange(states, all->states) != all->states) out += all->state;
    return out;
  }

  std::shared_ptr<shared> all;
  std::uint64_t seen;
  std::uint64_t states = 0;
};

std::optional<std::function<std::string()>> live::open(std::string_view last_id) {
  if (all_->viewers >= viewers_max) return std::nullopt;
  // Nothing has been refreshed since the last viewer left.
  if (all_->viewers == 0) all_->views = all_->services = {};
  std::uint64_t seen = 0;
  if (last_id.starts_with(all_->id_prefix))
    std::from_chars(last_id.data() + all_->id_prefix.size(), last_id.data() + last_id.size(), seen);
  auto const one = std::make_shared<viewer>(all_, std::min(seen, all_->of.events->last()));
  return [one] { return one->next(); };
}

void live::build(std::shared_ptr<shared> const& all) {
  auto& a = *all;
  auto const now = a.of.node.now();
  if (a.states > 0 && now - a.looked < look_each) return;
  a.looked = now;
  ask_views(all);
  bool const news = a.of.events->last() != a.built_at_event;
  if (a.states > 0 && now - a.built < (news ? state_soon : state_each)) return;
  a.built = now;
  a.built_at_event = a.of.events->last();
  record out;
  out.add("report", a.services.empty() ? report(a.of) : with_services(report(a.of), *a.services));
  if (a.views.empty())
    out.add("views", std::vector<etf::term>{own_view(a.of)});
  else
    out.add("views", a.views);
  a.state = as_message("state", etf::to_json(out.take()));
  ++a.states;
}

// At once when a peer has come or gone.
void live::ask_views(std::shared_ptr<shared> const& all) {
  auto& a = *all;
  auto peers = a.of.hosts.gateway.cluster_nodes();
  bool const is_fresh = !a.views.empty() && a.of.node.now() - a.asked < views_each && peers == a.asked_peers;
  if (a.asking || is_fresh) return;
  a.asking = true;
  a.asked = a.of.node.now();
  a.asked_peers = std::move(peers);
  refresh_services(all);
  a.of.node.spawn([all](node::self me) -> node::task<> {
    auto const seen = co_await collect_views(me, all->of, false);
    all->views = seen;
    all->asking = false;
    all->built = {}; // shown with the next look
  });
}

// A service that hangs must not delay the views.
void live::refresh_services(std::shared_ptr<shared> const& all) {
  if (std::exchange(all->asks_services, true)) return;
  all->of.node.spawn([all](node::self me) -> node::task<> {
    auto const services = co_await ask_own_vm(me, all->of);
    all->services = services;
    all->asks_services = false;
  });
}

} // namespace remora::face
