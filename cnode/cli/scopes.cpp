// remora scopes, remora scope: what a companion has in its native scopes (door/scopes.cpp).
#include "cli/typed_name.hpp"
#include "cli/visit.hpp"
#include "etf/builder.hpp"
#include "etf/print.hpp"
#include "face/reading.hpp"

#include <fmt/format.h>

#include <optional>
#include <string>
#include <utility>

namespace remora::cli {

using etf::am;
using etf::make;
using etf::tup;

namespace {

constexpr std::uint64_t page_entries = 1'000; // of one question

node::task<node::call_result> ask_scopes(node::self me, client_options const& o, std::string const& node,
                                         etf::term what) {
  co_return co_await ask_door(me, o, node, make(tup(am("scopes"), what)));
}

std::string why_no_scope(std::string const& node, node::call_result const& answer) {
  if (!answer) return why_failed(fmt::format("asking {}", node), *answer.error().reason);
  auto const pair = (*answer)->tuple<2>();
  auto const reason = pair ? (*pair)[1].tuple<2>() : std::nullopt;
  if (reason && (*reason)[0].is_atom("no_scope"))
    return fmt::format("{} has no native scope {}; `remora scopes {}` lists them", node,
                       etf::print((*reason)[1]), node);
  return fmt::format("{} answered {}", node, etf::print(**answer));
}

std::string with_metadata(etf::view who, etf::view metadata) {
  auto const text = etf::print(who);
  return metadata.what() == etf::kind::nil ? text : fmt::format("{}  {}", text, etf::print(metadata));
}

// What has the first reading of the key that exists: a holder, members, or both.
node::task<int> print_key(node::self me, client_options const& o, std::string const& node, etf::term scope,
                          typed_name const& wanted) {
  for (auto const& key : wanted.readings()) {
    auto const found = co_await ask_scopes(me, o, node, make(tup(am("find"), scope, key)));
    auto const holder = found ? (*found)->tuple<3>() : std::nullopt;
    if (!holder && !(found && (*found)->is_atom("not_found"))) co_return refused(why_no_scope(node, found));
    auto const answer = co_await ask_scopes(me, o, node, make(tup(am("members"), scope, key)));
    auto const listed = value_of(answer);
    if (!listed) co_return refused(why_no_scope(node, answer));
    auto const members = face::items_in(*listed);
    if (holder) print_line("name    " + with_metadata((*holder)[1], (*holder)[2]));
    for (auto const one : members)
      if (auto const pair = one.tuple<2>()) print_line("member  " + with_metadata((*pair)[0], (*pair)[1]));
    if (holder || !members.empty()) co_return exit_ok;
  }
  co_return refused(fmt::format("nothing is registered under {}, and no group has that name", wanted.text()));
}

node::task<int> print_all(node::self me, client_options const& o, std::string const& node, etf::term scope,
                          std::string const& prefix) {
  for (std::uint64_t from = 0;;) {
    auto const answer = co_await ask_scopes(me, o, node, make(tup(am("keys"), scope, from, page_entries)));
    auto const three = answer ? (*answer)->tuple<3>() : std::nullopt;
    if (!three) co_return refused(why_no_scope(node, answer));
    for (auto const one : face::items_in((*three)[1])) {
      auto const entry = one.tuple<4>();
      if (!entry) continue;
      auto const text = (*entry)[1].binary();
      if (!prefix.empty() && !(text && base::as_text(*text).starts_with(prefix))) continue;
      if (o.json)
        print_term(o, one);
      else
        print_line(fmt::format("{:<8}{}  {}", face::text_in((*entry)[0]), etf::print((*entry)[1]),
                               with_metadata((*entry)[2], (*entry)[3])));
    }
    auto const next = (*three)[2].unsigned_integer();
    if (!next) co_return exit_ok;
    from = *next;
  }
}

} // namespace

int scopes(client_options const& o, std::string node) {
  return visit_companion(o, node, [&](node::self me) -> node::task<int> {
    auto const answer = co_await ask_scopes(me, o, node, make(am("list")));
    auto const list = value_of(answer);
    if (!list) co_return refused(why_no_scope(node, answer));
    for (auto const name : face::items_in(*list)) {
      auto const said = co_await ask_scopes(me, o, node, make(tup(am("status"), name)));
      auto const status = value_of(said);
      if (!status) continue; // it was stopped meanwhile
      if (o.json)
        print_term(o, make(tup(name, *status)));
      else
        print_line(fmt::format("{:<24} {} entries, {} local; replicated to {} companions", etf::print(name),
                               face::number_of(*status, "entries"), face::number_of(*status, "own"),
                               face::number_of(*status, "followers")));
    }
    co_return exit_ok;
  });
}

int scope(client_options const& o, std::string node, std::string const& name, std::string const& key,
          std::string const& prefix) {
  typed_name const wanted("key", key);
  auto const scope_term = make(am(name));
  int const code = visit_companion(o, node, [&](node::self me) -> node::task<int> {
    if (key.empty()) co_return co_await print_all(me, o, node, scope_term, prefix);
    co_return co_await print_key(me, o, node, scope_term, wanted);
  });
  return key.empty() ? code : wanted.blame_syntax(code);
}

} // namespace remora::cli
