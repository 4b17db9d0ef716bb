#include "face/services.hpp"

#include "face/reading.hpp"
#include "face/record.hpp"
#include "face/vm_calls.hpp"

#include <fmt/format.h>

namespace remora::face {

namespace {

etf::term no_services() { return etf::make(std::vector<int>{}); }

std::string describe_pool(etf::view pool) {
  auto text = fmt::format("{} of {} threads busy, {} jobs queued", number_of(pool, "busy"),
                          number_of(pool, "threads"), number_of(pool, "queued"));
  if (auto const job = text_of(pool, "oldest_job"); !job.empty())
    text += fmt::format(", the oldest job is {}, running for {}", job,
                        show_time(number_of(pool, "oldest_job_ms")));
  return text;
}

std::string describe_service(etf::view service) {
  auto text = text_of(service, "state");
  if (auto const pool = part_of(service, "pool"); !pool.empty()) text += ", " + describe_pool(pool);
  if (auto const crashes = number_of(service, "crashes"); crashes > 0)
    text += fmt::format("; crashes: {}, the last exit was {}", crashes, text_of(service, "last_exit"));
  return text;
}

std::vector<problem> judge_service(etf::view service) {
  auto const node = text_of(service, "node");
  std::vector<problem> out;
  if (is_true(service, "is_crash_loop"))
    out.push_back(
        {problem_kind::service,
         fmt::format("the native service {} is in a crash loop: after {} crashes, it last exited {}", node,
                     number_of(service, "crashes"), text_of(service, "last_exit")),
         "the VM's log names the functions that were running; fix the program or its input, and "
         "call native.restart to start it without the backoff"});
  if (text_of(service, "state") == "silent")
    out.push_back({problem_kind::service, fmt::format("the native service {} does not answer", node),
                   "it is paused, or a function blocks its node's thread; native.restart in its VM "
                   "replaces the program"});
  if (auto stuck = judge_pool(node, part_of(service, "pool"))) out.push_back(std::move(*stuck));
  return out;
}

} // namespace

etf::term own_pool(subject const& s) {
  auto const pool = s.system.pool ? s.system.pool() : std::nullopt;
  if (!pool) return {};
  record out;
  out.add("threads", pool->threads).add("busy", pool->busy).add("queued", pool->queued);
  out.add("oldest_job", pool->oldest_job).add("oldest_job_ms", base::ms_of(pool->oldest_job_age));
  return out.add("full_ms", base::ms_of(pool->full_for)).take();
}

// The queue says nothing: callers that time out leave it, and a burst of short jobs fills it.
std::optional<problem> judge_pool(std::string const& node, etf::view pool) {
  auto const full_ms = number_of(pool, "full_ms");
  if (full_ms < base::ms_of(service_time)) return std::nullopt;
  return problem{problem_kind::service,
                 fmt::format("the pool of the native service {} is full, and no job has finished for {}: {}",
                             node, show_time(full_ms), describe_pool(pool)),
                 "if the jobs hang, native.restart in its VM replaces the program; if they are meant to take "
                 "so long, give it more threads with limit_blocking"};
}

// It goes through rex, because node::self::rpc would count each scrape in remora_call_duration_seconds.
node::task<etf::term> ask_services(node::self me, std::string vm, base::duration time) {
  using etf::am;
  auto const request = etf::make(etf::tup(am("call"), am("remora_native_health"), am("report"),
                                          etf::lst(base::ms_of(time)), am("user")));
  auto const answer = co_await me.call(node::destination("rex", vm), request, time + vm_report_time);
  co_return answer && (*answer)->list() ? *answer : no_services();
}

bool can_ask_vm(subject const& s) { return s.hosts.application.vm() && !s.hosts.application.hangs(); }

node::task<etf::term> ask_own_vm(node::self me, subject s, base::duration time) {
  if (!can_ask_vm(s)) co_return no_services();
  auto const vm = *s.hosts.application.vm();
  co_return co_await ask_services(me, vm, time);
}

std::vector<problem> judge_services(etf::view services) {
  std::vector<problem> out;
  for (auto const service : items_in(services))
    for (auto& one : judge_service(service)) out.push_back(std::move(one));
  return out;
}

etf::term with_services(etf::term const& report, etf::view services) {
  auto pairs = report->map();
  if (!pairs || items_in(services).empty()) return report;
  record out;
  while (auto const pair = pairs->next())
    if (!pair->key.is_atom("problems")) out.add(text_in(pair->key), pair->value);
  auto problems = items_of(*report, "problems");
  auto const added = problems_term(judge_services(services));
  for (auto const one : items_in(*added)) problems.push_back(one);
  return out.add("problems", problems).add("services", services).take();
}

void examine_services(etf::view services, std::vector<finding>& out) {
  for (auto const service : items_in(services)) {
    auto const problems = judge_service(service);
    for (auto const& one : problems) out.push_back({"service", health::ill, one.text, one.todo});
    if (problems.empty())
      out.push_back({"service", text_of(service, "state") == "running" ? health::well : health::unknown,
                     fmt::format("{} is {}", text_of(service, "node"), describe_service(service))});
  }
}

void put_services(etf::view report, sheet& to) {
  if (auto const pool = part_of(report, "pool"); !pool.empty()) {
    to.title("Blocking pool");
    to.line("  " + describe_pool(pool));
  }
  auto const services = items_of(report, "services");
  if (!services.empty()) to.title("Native services");
  for (auto const service : services)
    to.line(fmt::format("  {} is {}", text_of(service, "node"), describe_service(service)),
            judge_service(service).empty() ? paint::plain : paint::bad);
}

void install_services(subject const& s) {
  auto& f = s.node.functions();
  f.add("remora", "pool", [s] {
    auto const pool = own_pool(s);
    return pool.empty() ? etf::make(etf::am("none")) : pool;
  });
  f.add("remora", "services", [s](node::self me) { return ask_own_vm(me, s); });
}

} // namespace remora::face
