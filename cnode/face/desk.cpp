#include "face/desk.hpp"

#include "base/utf8.hpp"
#include "etf/json.hpp"
#include "face/entities.hpp"
#include "face/listing.hpp"
#include "face/page.hpp"
#include "face/query.hpp"
#include "face/reasons.hpp"
#include "face/services.hpp"
#include "face/verdict.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>

namespace remora::face {

namespace {

answer refusal(unsigned status, std::string_view why) {
  return {.status = status, .body = fmt::format("{}\n", why)};
}

constexpr std::string_view json = "application/json";
constexpr std::size_t questions_max = 2 * live::viewers_max;
// A service that hangs must not make the scrape of its VM time out. The alert waits for many samples instead.
constexpr auto scraped_service_time = std::chrono::seconds(1);

std::uint64_t read_number(std::string_view text) {
  std::uint64_t out = 0;
  std::from_chars(text.data(), text.data() + text.size(), out);
  return out;
}

} // namespace

answer starting() { return refusal(503, "starting"); }
answer too_long() { return refusal(431, "the URL or the headers are too long"); }

answer desk::handle(request const& r) {
  if (r.method != "GET" && r.method != "HEAD") return refusal(405, "only GET is supported");
  auto const path = r.target.substr(0, r.target.find('?'));
  auto const verdict = access_.judge(r.host, r.authorization);
  // Whoever watches over the program has no token, and learns one word.
  if (path == "/healthz") return {.body = "ok\n"};
  if (path == "/readyz") return ready(r);
  if (verdict == access::verdict::wrong_host)
    return refusal(403, "the Host header must be an address of this machine, localhost, or the node's host");
  if (verdict == access::verdict::no_token) {
    auto out = refusal(401, "send the token of --metrics-token-file, as a bearer token or as the password");
    out.asks_token = true;
    return out;
  }
  if (path == "/metrics") return scrape(wanted_form(r.accept));
  if (!may_see_names(r))
    return refusal(403,
                   "only the node's user and root may see this, and the system does not confirm that this "
                   "connection is theirs; to let others in, give the node a token with "
                   "--metrics-token-file or the option metrics_token_file");
  return show(r, path);
}

// The texts of problems and events can quote names and keys too.
bool desk::may_see_names(request const& r) const {
  return access_.judge(r.host, r.authorization) == access::verdict::ok &&
         (access_.has_token() || r.is_own_user());
}

answer desk::show(request const& r, std::string_view path) {
  for (auto const& file : page_files())
    if (path == file.path) return {.type = file.type, .body = std::string(file.content)};
  if (path == "/reasons") return {.type = json, .body = etf::to_json(reasons_term())};
  if (path == "/list") {
    auto const rows = list_rows(subject_, query_value(r.target, "of"), query_value(r.target, "find"),
                                read_number(query_value(r.target, "from")));
    return {.type = json, .body = etf::to_json(rows)};
  }
  if (path == "/entities")
    return ask_cluster([s = subject_, kind = query_value(r.target, "kind")](node::self me) {
      return survey_entities(me, s, kind);
    });
  if (path == "/entity")
    return ask_cluster(
        [s = subject_, kind = query_value(r.target, "kind"),
         key = query_value(r.target, "key")](node::self me) { return inspect_entity(me, s, kind, key); });
  if (path == "/events") {
    auto more = live_.open(r.last_event);
    if (!more)
      return refusal(503, fmt::format("{} dashboards are already open; close one", live::viewers_max));
    return {.type = "text/event-stream", .more = std::move(*more)};
  }
  return refusal(404, "not found; use /, /metrics, /healthz or /readyz");
}

answer desk::scrape(exposition::form form) {
  if (!can_ask_vm(subject_) || *questions_ >= questions_max)
    return {.type = media_type(form), .body = metrics_.write(form)};
  return answer_later(
      media_type(form), [s = subject_](node::self me) { return ask_own_vm(me, s, scraped_service_time); },
      [this, form](etf::view services) { return metrics_.write(form, services); });
}

answer desk::ask_cluster(question ask) {
  if (*questions_ >= questions_max) return refusal(503, "too many requests wait for other nodes; try again");
  return answer_later(json, std::move(ask), [](etf::view result) { return etf::to_json(result); });
}

answer desk::answer_later(std::string_view type, question ask, std::function<std::string(etf::view)> write) {
  ++*questions_;
  auto const body = std::make_shared<std::optional<std::string>>();
  subject_.node.spawn([body, count = questions_, ask = std::move(ask),
                       write = std::move(write)](node::self me) -> node::task<> {
    auto const result = co_await ask(me);
    *body = write(*result);
    --*count;
  });
  return {.type = type, .pending = [body] { return *body; }};
}

answer desk::ready(request const& r) const {
  auto const problems = find_problems(subject_);
  bool const is_ready = std::ranges::none_of(problems, &problem::blocks_readiness);
  auto out = is_ready ? answer{.body = "ready\n"} : refusal(503, "not ready");
  if (!problems.empty() && may_see_names(r))
    for (auto const& one : problems) out.body += base::to_line(one.text) + "\n";
  return out;
}

} // namespace remora::face
