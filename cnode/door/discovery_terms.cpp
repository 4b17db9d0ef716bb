#include "door/discovery_terms.hpp"

#include "door/answers.hpp"
#include "door/option_terms.hpp"

#include "base/overload.hpp"
#include "etf/builder.hpp"
#include "etf/print.hpp"
#include "etf/reader.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <array>
#include <functional>
#include <limits>
#include <utility>

namespace remora::door {

using base::ms_of;
using discovery::wrong_option;
using etf::am;
using etf::builder;
using etf::make;
using etf::tup;

// ---- options in

namespace {

constexpr std::string_view source_forms =
    "local_epmd, {nodes, [Node]}, {epmd, [Host]}, {dns, Basename, Host}, {dns_srv, Basename, Service}, "
    "{kubernetes, Map}, {kubernetes_dns, Map}, {multicast, Map}, {hosts_file, Path}, {file, Path}, custom";

// What an unset variable becomes in Erlang or Elixir. As text it would name a namespace or a host that nobody meant.
bool is_absence(base::setting const& s, etf::view v) {
  return std::holds_alternative<std::string*>(s.at) &&
         (v.boolean() || v.is_atom("nil") || v.is_atom("undefined"));
}

// {Kind, Map}, or for a kind with one or two settings, the kind and their values in order.
problem read_fields(etf::view v, std::vector<base::setting> const& settings, given const& all) {
  auto const map = *v.arity() == 2 ? v.element(1)->map() : std::nullopt;
  for (std::uint32_t i = 0; i < settings.size(); ++i) {
    auto const value = map ? map->find(settings[i].key) : v.element(i + 1);
    if (value && is_absence(settings[i], *value)) return fmt::format("{}: must be text", settings[i].key);
    if (auto const wrong = map ? std::nullopt : read_option(settings[i], *value, all))
      return fmt::format("{}: {}", settings[i].key, *wrong);
  }
  auto const wrong = map ? read_options(*v.element(1), settings, all) : std::nullopt;
  return wrong ? problem(fmt::format("{}: {}", wrong->key, wrong->text)) : std::nullopt;
}

discovery::source_kind const* kind_of_tag(std::string_view tag) {
  std::string name(tag == "dns_srv" ? "srv" : tag);
  std::replace(name.begin(), name.end(), '_', '-');
  return discovery::find_source_kind(name);
}

// What a source is called in a complaint: never its text, which may hold a secret.
std::string tag_of(etf::view v) {
  if (auto const atom = v.atom_text()) return std::string(*atom);
  auto const arity = v.arity();
  auto const tag = arity && *arity > 0 ? v.element(0)->atom_text() : std::nullopt;
  return tag ? fmt::format("{{{}, ..}}", *tag) : "a term that is neither an atom nor a tagged tuple";
}

std::optional<wrong_option> read_source(etf::view v, std::string const& basename, given const& all,
                                        std::vector<discovery::source>& into) {
  auto const unknown = [&] {
    return wrong_option{"sources",
                        fmt::format("{} is not a valid source; there are: {}", tag_of(v), source_forms)};
  };
  if (v.is_atom("local_epmd")) return into.emplace_back(discovery::epmd_hosts{{""}}), std::nullopt;
  if (v.is_atom("custom")) return into.emplace_back(discovery::custom{}), std::nullopt;
  auto const arity = v.arity();
  auto const tag = arity && *arity > 1 ? v.element(0)->atom_text() : std::nullopt;
  auto const* const kind = tag ? kind_of_tag(*tag) : nullptr;
  if (kind == nullptr) return unknown();
  auto source = kind->read("");
  auto const settings = settings_of(source);
  constexpr std::size_t positional_max = 2;
  bool const is_map = *arity == 2 && v.element(1)->what() == etf::kind::map;
  if (!is_map && (*arity != settings.size() + 1 || settings.size() > positional_max)) return unknown();
  if (auto const wrong = read_fields(v, settings, all))
    return wrong_option{std::string(*tag), fmt::format("{}: {}", *tag, *wrong)};
  for (auto const& s : settings)
    if (auto* const* const text = std::get_if<std::string*>(&s.at); s.key == "basename" && (*text)->empty())
      **text = basename;
  into.push_back(std::move(source));
  return std::nullopt;
}

// Added to those that are there; one that the program has by itself counts once.
std::optional<wrong_option> read_sources(etf::view v, std::string const& basename, given const& all,
                                         std::vector<discovery::source>& into) {
  auto list = v.list();
  if (!list) return wrong_option{"sources", fmt::format("a list is expected, of: {}", source_forms)};
  auto const own = into.size();
  while (auto const item = list->next()) {
    if (auto wrong = read_source(*item, basename, all, into)) return wrong;
    auto const end_of_own = into.begin() + static_cast<std::ptrdiff_t>(own);
    if (std::find(into.begin(), end_of_own, into.back()) != end_of_own) into.pop_back();
  }
  if (list->tail().what() != etf::kind::nil) return wrong_option{"sources", "a proper list is expected"};
  return std::nullopt;
}

} // namespace

base::result<hosts::discovery_settings, wrong_option>
read_settings(etf::view wanted, hosts::discovery_settings const& base, given const& all) {
  auto out = base;
  std::string basename;
  auto settings = hosts::settings_of(out);
  settings.push_back(
      {.key = "default_basename", .at = &basename, .help = "For sources that give no basename"});
  std::optional<etf::view> sources; // They are read last, because they need the basename.
  auto const keep = [&](etf::view v) { return sources = v, problem(); };
  if (auto wrong = read_options(wanted, settings, all, {{"sources", keep}}))
    return {boost::system::in_place_error, std::move(*wrong)};
  if (auto wrong = sources ? read_sources(*sources, basename, all, out.core.sources) : std::nullopt)
    return {boost::system::in_place_error, std::move(*wrong)};
  return {boost::system::in_place_value, std::move(out)};
}

// ---- results, news and status out

namespace {

// Reasons are words, and as such atoms; whatever else one may be is a binary.
void put_reason(builder& b, std::string_view reason) {
  constexpr std::size_t word_max = 64;
  bool const word =
      !reason.empty() && reason.size() <= word_max && std::all_of(reason.begin(), reason.end(), [](char c) {
        return (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '_';
      });
  if (word)
    b.atom(reason);
  else
    b.binary(reason);
}

// As text: it comes from sources, and is to become an atom only where the application connects to it.
void put_node(builder& b, std::string_view node) { b.binary(node); }

void put_nodes(builder& b, std::vector<std::string> const& nodes) {
  b.list(nodes.size());
  for (auto const& n : nodes) put_node(b, n);
  b.nil();
}

void put_links(builder& b, std::vector<discovery::unreached> const& links) {
  b.list(links.size());
  for (auto const& l : links) {
    b.tuple(2);
    put_node(b, l.node);
    put_reason(b, l.reason);
  }
  b.nil();
}

void put_failures(builder& b, std::vector<discovery::failure> const& failures) {
  b.list(failures.size());
  for (auto const& f : failures) b.tuple(3).binary(f.source).atom(discovery::name_of(f.why)).binary(f.text);
  b.nil();
}

// Until then; the atom undefined for never.
void put_ms_until(builder& b, std::optional<base::time_point> when, base::time_point now) {
  if (when)
    b.integer(std::max<std::int64_t>(ms_of(*when - now), 0));
  else
    b.atom("undefined");
}

void put_link(builder& b, std::optional<discovery::link_status> const& l, base::time_point now) {
  if (!l) {
    b.atom("undefined");
    return;
  }
  b.map(6).atom("up").boolean(l->up).atom("ours").boolean(l->ours).atom("dialling").boolean(l->dialling);
  b.atom("failures").unsigned_integer(l->failures).atom("reason");
  put_reason(b, l->reason);
  b.atom("next_ms");
  put_ms_until(b, l->next, now);
}

} // namespace

etf::term to_term(discovery::result const& r) {
  using what = discovery::result::what;
  builder b;
  b.tuple(2);
  switch (r.was) {
  case what::ok:
    b.atom("ok");
    put_nodes(b, r.nodes);
    break;
  case what::discovery_failed:
    b.atom("error").tuple(2).atom("discovery_failed");
    put_failures(b, r.sources);
    break;
  case what::connect_failed:
  case what::disconnect_failed:
    b.atom("error").tuple(2).atom(discovery::name_of(r.was));
    put_links(b, r.links);
    break;
  case what::paused:
  case what::shut_down:
  case what::busy: b.atom("error").atom(discovery::name_of(r.was)); break;
  }
  return b.take();
}

etf::term to_term(discovery::news const& n) {
  return std::visit(base::overload{[](discovery::refreshed const& e) {
                                     return make(tup(am("refreshed"), to_term(e.result)));
                                   },
                                   [](discovery::paused const&) { return make(am("paused")); },
                                   [](discovery::resumed const&) { return make(am("resumed")); },
                                   [](discovery::stopped const&) { return make(am("stopped")); },
                                   [](discovery::connect_failed const& e) {
                                     builder b;
                                     b.tuple(5).atom("connect_failed").atom(discovery::name_of(e.where));
                                     put_node(b, e.node);
                                     put_reason(b, e.reason);
                                     return b.integer(ms_of(e.next)).take();
                                   },
                                   [](discovery::dropped const& e) {
                                     builder b;
                                     b.tuple(3).atom("dropped").atom(discovery::name_of(e.where));
                                     put_node(b, e.node);
                                     return b.take();
                                   },
                                   [](discovery::source_failed const& e) {
                                     return make(tup(am("source_failed"), e.failure.source,
                                                     am(discovery::name_of(e.failure.why)), e.failure.text));
                                   }},
                    n);
}

etf::term to_term(discovery::status const& s, bool configured, base::time_point now) {
  builder b;
  b.map(4).atom("state").atom(configured ? discovery::name_of(s.now) : "not_configured");
  b.atom("next_round_ms");
  put_ms_until(b, s.next_round, now);
  b.atom("sources").list(s.sources.size());
  for (auto const& source : s.sources) {
    b.map(4).atom("source").binary(source.source).atom("nodes").unsigned_integer(source.nodes);
    b.atom("answered").boolean(source.answered).atom("trouble");
    if (source.trouble)
      b.tuple(2).atom(discovery::name_of(source.trouble->why)).binary(source.trouble->text);
    else
      b.atom("undefined");
  }
  b.nil().atom("nodes").list(s.nodes.size());
  for (auto const& node : s.nodes) {
    b.map(3).atom("node");
    put_node(b, node.node);
    b.atom("companion");
    put_link(b, node.companion, now);
    b.atom("app");
    put_link(b, node.app, now);
  }
  return b.nil().take();
}

} // namespace remora::door
