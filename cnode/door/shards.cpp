// A VM's report on one kind of entities (shard/types.hpp):
//
//   {shards, Kind, Count, Hosts, Seen, [Stopping], Entities}
//       {ok, Version, LeaseMs, View | same} | {error, badarg}
//   {entity_troubles, Kind, Troubles}
//   {entity_starts, Kind, Starts, [FailedKeyHash]}
//   {scope_progress, StreamVersion, [ConnectedNode] | any}     while the view has `catching_up`
//       ok | {error, badarg}
//   {has_caught_up, FromVm}                                    for a singleton that runs on FromVm
//       true | false | {error, badarg}
//
//   View = #{run | close => [{Shard, Token}], routes => [{Shard, Vm, Token}], problem => Text | none,
//            refused | draining | successor | catching_up | lacks_leader => Boolean, patience => Ms}
//   Troubles = Counts#{keys => [Counts#{key, shard, state, waiting_ms, busy_ms, last_exit, last_exit_ms}],
//                      keep_failure => Text, pending_sends => #{count, age_ms}}, where only a durable kind has sends
//   Counts = #{queue | Counter => Total, recent => #{Counter => InTheLastTenSeconds}}, where a missing number is 0
//   Counter = restarts | failed_starts | expired_calls | dropped_messages | forced_stops | abandoned_messages
//           | store_failures
#include "door/answers.hpp"
#include "door/option_terms.hpp"
#include "door/topics.hpp"

namespace remora::door {

namespace {

constexpr std::size_t troubles_bytes_max = 256U << 10U;

std::optional<shard::number> read_shard_number(etf::view v) {
  auto const value = v.unsigned_integer();
  if (!value || *value > shard::count_max) return std::nullopt;
  return static_cast<shard::number>(*value);
}

std::optional<shard::report> read_shard_report(etf::view request, etf::pid const& from) {
  auto const fields = *request.tuple<7>();
  auto kind = read_text(fields[1]);
  auto const count = read_shard_number(fields[2]);
  auto const seen = fields[4].unsigned_integer();
  auto stopping = fields[5].list();
  auto const entities = fields[6].unsigned_integer();
  bool const hosts = fields[3].is_atom("true");
  if (!kind || !count || !(hosts || fields[3].is_atom("false")) || !seen || !stopping || !entities)
    return std::nullopt;
  shard::report report{
      std::move(*kind), *count, std::string(from.node.text()), from.creation, hosts, *seen, {}, *entities};
  while (auto const one = stopping->next()) {
    auto const shard = read_shard_number(*one);
    if (!shard || report.stopping.size() >= *count) return std::nullopt;
    report.stopping.push_back(*shard);
  }
  return report;
}

std::optional<shard::starts_reported> read_starts(etf::view request) {
  auto const fields = *request.tuple<4>();
  auto kind = read_text(fields[1]);
  auto const starts = fields[2].unsigned_integer();
  auto keys = fields[3].list();
  if (!kind || !starts || !keys) return std::nullopt;
  shard::starts_reported report{std::move(*kind), *starts};
  while (auto const one = keys->next()) {
    auto const hash = one->unsigned_integer();
    if (!hash || report.failed_keys.size() >= shard::failed_keys_max) return std::nullopt;
    report.failed_keys.push_back(*hash);
  }
  return report;
}

std::optional<hosts::shards::progress> read_progress(etf::view request) {
  auto const fields = *request.tuple<3>();
  auto const version = fields[1].unsigned_integer();
  if (version && fields[2].is_atom("any")) return hosts::shards::progress{*version};
  auto nodes = fields[2].list();
  if (!version || !nodes) return std::nullopt;
  std::set<etf::atom> connected;
  while (auto const one = nodes->next()) {
    auto const name = one->atom_text();
    if (!name || connected.size() >= scope::limits{}.peers_max) return std::nullopt;
    connected.emplace(*name);
  }
  return hosts::shards::progress{*version, std::move(connected)};
}

void put_grants(etf::builder& b, std::vector<shard::grant> const& all) {
  b.list(all.size());
  for (auto const& one : all) put(b, etf::tup(one.shard, one.token));
  b.nil();
}

etf::term shard_answer_term(shard::answer const& a) {
  etf::builder b;
  b.tuple(4).atom("ok").unsigned_integer(a.version).integer(a.lease / std::chrono::milliseconds(1));
  if (!a.view) return b.atom("same").take();
  put_grants(b.map(10).atom("run"), a.view->run);
  put_grants(b.atom("close"), a.view->close);
  b.atom("routes").list(a.view->routes.size());
  for (auto const& one : a.view->routes) put(b, etf::tup(one.shard, one.vm, one.token));
  put_text_or_none(b.nil().atom("problem"), a.view->problem);
  b.atom("draining").boolean(a.view->is_draining).atom("successor").boolean(a.view->has_successor);
  b.atom("catching_up").boolean(a.view->is_catching_up).atom("lacks_leader").boolean(a.view->lacks_leader);
  b.atom("patience").integer(a.patience / std::chrono::milliseconds(1));
  return b.atom("refused").boolean(a.view->is_refused).take();
}

} // namespace

void install_shards(router& requests, hosts::shards const& s) {
  hosts::shards(s).set_sent_version([&stream = requests.mirror()] { return stream.version(); });
  requests.on("scope_progress", 3,
              [s = hosts::shards(s)](node::self, ticket const&, etf::view request) mutable -> answer {
                auto progress = read_progress(request);
                if (!progress) return error("badarg");
                s.report_progress(std::move(*progress));
                return ok();
              });
  requests.on("has_caught_up", 2,
              [s = hosts::shards(s)](node::self, ticket const&, etf::view request) mutable -> answer {
                auto const from_vm = request.element(1)->atom_text();
                if (!from_vm) return error("badarg");
                return etf::make(s.has_caught_up(std::string(*from_vm)));
              });
  requests.on(
      "shards", 7, [s = hosts::shards(s)](node::self, ticket const& to, etf::view request) mutable -> answer {
        auto const from = to.caller();
        auto report = from ? read_shard_report(request, *from) : std::nullopt;
        if (!report) return error("badarg");
        s.report(std::move(*report), *from, [to](shard::answer const& a) { to.reply(shard_answer_term(a)); });
        return std::nullopt;
      });
  requests.on("entity_starts", 4,
              [s = hosts::shards(s)](node::self, ticket const&, etf::view request) mutable -> answer {
                auto starts = read_starts(request);
                if (!starts) return error("badarg");
                s.report_starts(std::move(*starts));
                return ok();
              });
  requests.on("entity_troubles", 3,
              [s = hosts::shards(s)](node::self, ticket const&, etf::view request) mutable -> answer {
                auto const fields = *request.tuple<3>();
                auto const kind = read_text(fields[1]);
                auto const troubles = fields[2].map();
                if (!kind || !troubles || fields[2].bytes().size() > troubles_bytes_max)
                  return error("badarg");
                auto const total = [&](std::string_view counter) {
                  auto const found = troubles->find(counter);
                  return found ? found->unsigned_integer().value_or(0) : 0;
                };
                s.report({*kind, {total("forced_stops"), total("abandoned_messages")}});
                s.report_troubles(*kind, etf::term(fields[2]));
                return ok();
              });
}

} // namespace remora::door
