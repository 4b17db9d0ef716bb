#include "io/runtime_parts.hpp"

#include "io/process.hpp"

#include <fmt/format.h>

namespace remora {

namespace {
constexpr auto loop_look = std::chrono::milliseconds(100); // how often the loop's delay is measured
} // namespace

face::subject runtime::parts::subject() {
  return {.node = core,
          .hosts = *installed,
          .program = program(),
          .events = events,
          .system = {.usage = io::usage_now,
                     .unix_ms = io::unix_ms,
                     .round_trip = [this](node::connection_id id) { return driver.round_trip(id); },
                     .port = [this] { return port; },
                     .pool = [this] { return pool ? std::optional(pool->figures()) : std::nullopt; }}};
}

// A token's file is read before anything listens.
bool runtime::parts::serve_face() {
  auto const wrong = [&](run_status status, std::string text) {
    fail(status, "metrics: " + std::move(text));
    return false;
  };
  auto const at = io::read_web_address(options.metrics);
  if (!at) return wrong(run_status::bad_metrics, at.error());
  std::string token;
  if (!options.metrics_token_file.empty()) {
    auto read = io::read_access_token(options.metrics_token_file);
    if (!read) return wrong(run_status::bad_metrics, read.error());
    token = std::move(*read);
  } else if (!at->address().is_loopback()) {
    return wrong(run_status::bad_metrics,
                 fmt::format("{} can be reached from elsewhere, where anybody could read them; give a file "
                             "with a token by --metrics-token-file, or leave the address out",
                             options.metrics));
  }
  open_face(std::move(token));
  if (auto const ec = web->open(*at)) {
    bool const taken = ec == io::asio::error::address_in_use;
    return wrong(taken ? run_status::address_in_use : run_status::bad_address,
                 fmt::format("cannot listen on {}: {}", options.metrics, ec.message()));
  }
  measure_loop(io::now() + loop_look);
  tell(
      {io::level::info, "metrics", fmt::format("metrics, probes and a page are at {}", options.metrics), {}});
  return true;
}

void runtime::parts::open_face(std::string token) {
  events->keep_events();
  desk = std::make_unique<face::desk>(subject(), face::access(host(), std::move(token)));
  web.emplace(context, [this](face::request const& r) {
    auto out = face::starting();
    enter([&] { out = desk->handle(r); });
    if (out.more)
      out.more = [this, more = std::move(out.more)] {
        std::string text;
        enter([&] { text = more(); });
        return text;
      };
    return out;
  });
}

// What holds the loop up delays all that the node does: a timer tells by how much.
void runtime::parts::measure_loop(base::time_point due) {
  loop_timer.expires_at(io::to_steady(due));
  loop_timer.async_wait([this, due](boost::system::error_code ec) {
    if (ec) return;
    auto const now = io::now();
    desk->metrics().looped_late(now - due);
    measure_loop(now + loop_look);
  });
}

} // namespace remora
