#include "dist/tls_options.hpp"

#include "dist/tls_algorithms.hpp"
#include "etf/parse.hpp"
#include "etf/print.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <openssl/crypto.h>

#include <algorithm>
#include <array>
#include <map>
#include <optional>
#include <utility>
#include <vector>

namespace remora::dist {

namespace {

using problem = std::optional<std::string>;

// None of these changes who is admitted: they tune OTP's processes, logging and sockets, or a preference among permitted choices.
// The rest concern resumption and insecure renegotiation, which remora never does, or TLS 1.0.
constexpr auto without_effect = std::to_array<std::string_view>({"hibernate_after",
                                                                 "sender_spawn_opts",
                                                                 "receiver_spawn_opts",
                                                                 "ktls",
                                                                 "erl_dist",
                                                                 "log_level",
                                                                 "log_alert",
                                                                 "keep_secrets",
                                                                 "nodelay",
                                                                 "keepalive",
                                                                 "sndbuf",
                                                                 "recbuf",
                                                                 "buffer",
                                                                 "high_watermark",
                                                                 "low_watermark",
                                                                 "honor_cipher_order",
                                                                 "honor_ecc_order",
                                                                 "max_fragment_length",
                                                                 "middlebox_comp_mode",
                                                                 "cookie",
                                                                 "key_update_at",
                                                                 "renegotiate_at",
                                                                 "reuse_sessions",
                                                                 "reuse_session",
                                                                 "session_tickets",
                                                                 "stateless_tickets_seed",
                                                                 "anti_replay",
                                                                 "early_data",
                                                                 "secure_renegotiate",
                                                                 "beast_mitigation",
                                                                 "padding_check"});

std::vector<etf::view> elements_of(etf::view list_term) {
  std::vector<etf::view> out;
  auto list = list_term.list();
  while (auto const one = list ? list->next() : std::nullopt) out.push_back(*one);
  return out;
}

problem wrong_value(std::string_view key, std::string_view wanted) {
  return fmt::format("{} must be {}", key, wanted);
}

problem take_text(std::string_view key, etf::view value, std::string& into) {
  auto text = value.text();
  if (!text || text->empty()) return wrong_value(key, "a string that is not empty");
  into = std::move(*text);
  return std::nullopt;
}

problem take_boolean(std::string_view key, etf::view value, bool& into) {
  auto const truth = value.boolean();
  if (!truth) return wrong_value(key, "true or false");
  into = *truth;
  return std::nullopt;
}

problem take_verify(etf::view value, tls_side& into) {
  if (!value.is_atom("verify_peer") && !value.is_atom("verify_none"))
    return wrong_value("verify", "verify_peer or verify_none");
  into.verifies = value.is_atom("verify_peer");
  return std::nullopt;
}

// Older versions may be listed, and are never spoken.
problem take_versions(etf::view value, tls_side& into) {
  auto const all = elements_of(value);
  auto const has = [&](std::string_view name) {
    return std::ranges::any_of(all, [&](etf::view v) { return v.is_atom(name); });
  };
  into.tls_1_2 = has("tlsv1.2");
  into.tls_1_3 = has("tlsv1.3");
  if (into.tls_1_2 || into.tls_1_3) return std::nullopt;
  return fmt::format("versions is {}; remora needs 'tlsv1.2' or 'tlsv1.3' in it", etf::print(value));
}

problem take_number(std::string_view key, etf::view value, int max, int& into) {
  auto const number = value.integer();
  if (!number || *number < 0 || *number > max)
    return wrong_value(key, fmt::format("a number from 0 to {}", max));
  into = static_cast<int>(*number);
  return std::nullopt;
}

template <class Name>
problem take_names(std::string_view key, etf::view value, Name name_of, std::vector<std::string>& into) {
  into.clear();
  for (auto const one : elements_of(value)) {
    auto name = name_of(one);
    if (!name || name->empty())
      return fmt::format("{} has an element that remora cannot read: {}", key, etf::print(one));
    into.emplace_back(std::move(*name));
  }
  return into.empty() ? wrong_value(key, "a list that is not empty") : std::nullopt;
}

// Older files have all names in one string.
problem take_ciphers(etf::view value, tls_side& into) {
  auto const all = elements_of(value);
  if (!all.empty() && all.front().integer()) return take_text("ciphers", value, into.ciphers);
  std::vector<std::string> names;
  auto wrong = take_names("ciphers", value, cipher_name, names);
  into.ciphers = fmt::to_string(fmt::join(names, ":"));
  return wrong;
}

problem take_crl_check(etf::view value, tls_side& into) {
  into.crl_is_optional = value.is_atom("best_effort");
  if (value.is_atom("true") || into.crl_is_optional)
    into.revoked = revocation::chain;
  else if (value.is_atom("peer"))
    into.revoked = revocation::peer;
  else if (value.is_atom("false"))
    into.revoked = revocation::unchecked;
  else
    return wrong_value("crl_check", "true, peer, best_effort or false");
  return std::nullopt;
}

problem take_identity(etf::view map_term, tls_identity& into) {
  auto map = map_term.map();
  while (auto const pair = map ? map->next() : std::nullopt) {
    auto* const field = pair->key.is_atom("certfile")   ? &into.certfile
                        : pair->key.is_atom("keyfile")  ? &into.keyfile
                        : pair->key.is_atom("password") ? &into.password
                                                        : nullptr;
    if (field == nullptr)
      return fmt::format("certs_keys has {}; remora needs certfile and keyfile", etf::print(pair->key));
    if (auto wrong = take_text("each value in certs_keys", pair->value, *field)) return wrong;
  }
  return into.certfile.empty() ? wrong_value("certs_keys", "a list of maps with certfile") : std::nullopt;
}

problem take_certs_keys(etf::view value, tls_side& into) {
  std::vector<tls_identity> all;
  for (auto const one : elements_of(value))
    if (auto wrong = take_identity(one, all.emplace_back())) return wrong;
  if (all.empty()) return wrong_value("certs_keys", "a list of maps with certfile");
  into.certfile = all.front().certfile;
  into.keyfile = all.front().keyfile;
  into.password = all.front().password;
  into.more_identities.assign(all.begin() + 1, all.end());
  return std::nullopt;
}

problem take_server_name(etf::view value, tls_side& into) {
  into.server_name = "";
  return value.is_atom("disable") ? std::nullopt
                                  : take_text("server_name_indication", value, *into.server_name);
}

// The atom `https` stands for public_key:pkix_verify_hostname_match_fun(https).
problem take_hostname_check(etf::view value, tls_side& into) {
  auto const all = elements_of(value);
  auto const rule = all.size() == 1 ? all.front().tuple<2>() : std::nullopt;
  into.matches_wildcards = rule && (*rule)[0].is_atom("match_fun") && (*rule)[1].is_atom("https");
  if (value.list() && (all.empty() || *into.matches_wildcards)) return std::nullopt;
  return "customize_hostname_check has a function of Erlang, which cannot run here; remora knows only "
         "{match_fun, public_key:pkix_verify_hostname_match_fun(https)}";
}

// It checks the certificate against net_kernel:allow/1, which a companion follows by itself.
bool is_verify_client(etf::view value) {
  auto const pair = value.tuple<2>();
  return pair && etf::print((*pair)[0]) == "fun inet_tls_dist:verify_client/3";
}

// {ssl_crl_hash_dir, {internal, [{dir, Dir}]}}
problem take_crl_cache(etf::view value, tls_side& into) {
  constexpr std::string_view wanted =
      "{ssl_crl_hash_dir, {internal, [{dir, Dir}]}}; there is no other cache here";
  auto const cache = value.tuple<2>();
  auto const internal =
      cache && (*cache)[0].is_atom("ssl_crl_hash_dir") ? (*cache)[1].tuple<2>() : std::nullopt;
  auto options = internal ? (*internal)[1].list() : std::nullopt;
  while (options) {
    auto const one = options->next();
    if (!one) break;
    auto const pair = one->tuple<2>();
    if (pair && (*pair)[0].is_atom("dir")) return take_text("dir of crl_cache", (*pair)[1], into.crldir);
  }
  return wrong_value("crl_cache", wanted);
}

problem take_option(std::string_view key, etf::view value, tls_side& into) {
  auto const atom = [](etf::view one) { return one.atom_text(); };
  auto const bytes = [](etf::view one) {
    return std::optional(base::as_text(one.binary().value_or(base::bytes_view())));
  };
  if (key == "certfile") return take_text(key, value, into.certfile);
  if (key == "keyfile") return take_text(key, value, into.keyfile);
  if (key == "password") return take_text(key, value, into.password);
  if (key == "cacertfile") return take_text(key, value, into.cacertfile);
  if (key == "verify") return take_verify(value, into);
  if (key == "fail_if_no_peer_cert") return take_boolean(key, value, into.asks_for_certificate);
  if (key == "versions") return take_versions(value, into);
  if (key == "depth") return take_number(key, value, 255, into.depth);
  if (key == "max_handshake_size") return take_number(key, value, (1 << 24) - 1, into.handshake_bytes_max);
  if (key == "certs_keys") return take_certs_keys(value, into);
  if (key == "cacerts") return take_names(key, value, bytes, into.cacerts);
  if (key == "dhfile") return take_text(key, value, into.dhfile);
  if (key == "eccs") return take_names(key, value, atom, into.curves);
  if (key == "supported_groups") return take_names(key, value, atom, into.groups);
  if (key == "signature_algs") return take_names(key, value, signature_name, into.signatures);
  if (key == "signature_algs_cert")
    return take_names(key, value, signature_name, into.certificate_signatures);
  if (key == "client_renegotiation") return take_boolean(key, value, into.client_renegotiation);
  if (key == "certificate_authorities") return take_boolean(key, value, into.names_authorities);
  if (key == "server_name_indication") return take_server_name(value, into);
  if (key == "customize_hostname_check") return take_hostname_check(value, into);
  if (key == "verify_fun" && is_verify_client(value)) return std::nullopt;
  if (key == "ciphers") return take_ciphers(value, into);
  if (key == "crl_check") return take_crl_check(value, into);
  if (key == "crl_cache") return take_crl_cache(value, into);
  if (std::find(without_effect.begin(), without_effect.end(), key) != without_effect.end())
    return std::nullopt;
  if (key == "verify_fun" || key == "partial_chain" || key == "sni_fun")
    return fmt::format(
        "{} is a function of Erlang, which cannot run here; leave it out, and let the certificates say "
        "who may connect",
        key);
  return fmt::format(
      "{} is not known here; leave it out, or give the companion a file of its own with --dist-tls-optfile",
      key);
}

// As in OTP, the last of two options with one key counts, and certs_keys overrides certfile wherever it stands.
problem take_side(etf::view list_term, tls_side& into) {
  if (!list_term.list()) return "no list of options";
  std::map<std::string_view, etf::view> last;
  for (auto const one : elements_of(list_term)) {
    if (one.is_atom("inet") || one.is_atom("inet6")) continue;
    auto const pair = one.tuple<2>();
    auto const key = pair ? (*pair)[0].atom_text() : std::nullopt;
    if (!key) return "an option is no {Key, Value}";
    last[*key] = (*pair)[1];
  }
  if (last.contains("certs_keys"))
    for (auto const* const key : {"certfile", "keyfile", "password", "cert", "key"}) last.erase(key);
  for (auto const& [key, value] : last)
    if (auto wrong = take_option(key, value, into)) return wrong;
  return std::nullopt;
}

// OTP puts the sides into a table, so the last list of a side counts.
std::optional<etf::view> find_side(etf::view sides, std::string_view name) {
  std::optional<etf::view> found;
  for (auto const one : elements_of(sides))
    if (auto const pair = one.tuple<2>(); pair && (*pair)[0].is_atom(name)) found = (*pair)[1];
  return found;
}

// It is the one function call that option files commonly have. Blanks keep the positions in errors right.
void replace_https_rule(std::string& text) {
  constexpr std::string_view call = "public_key:pkix_verify_hostname_match_fun";
  for (auto at = text.find(call); at != std::string::npos; at = text.find(call, at + 1)) {
    auto const open = text.find_first_not_of(" \t\r\n", at + call.size());
    auto const close = text.find(')', at);
    if (open >= close || close == std::string::npos || text[open] != '(') continue;
    text.replace(at, call.size(), call.size(), ' ');
    text[open] = text[close] = ' ';
  }
}

std::string missing_of(tls_side const& side, std::string_view which) {
  if (side.certfile.empty())
    return fmt::format("the {} has no certfile; each side needs a certificate", which);
  if (side.verifies && side.cacertfile.empty() && side.cacerts.empty())
    return fmt::format("the {} has no cacertfile, so it can verify no peer; {{verify, verify_none}} would "
                       "trust any peer with the cookie",
                       which);
  if (side.revoked != revocation::unchecked && side.crlfile.empty() && side.crldir.empty())
    return fmt::format("the {} has crl_check without a crl_cache to look into", which);
  return {};
}

} // namespace

base::result<tls_options, std::string> read_dist_optfile(std::string_view text) {
  std::string constant(text);
  replace_https_rule(constant);
  auto const parsed = etf::parse(constant);
  OPENSSL_cleanse(constant.data(), constant.size());
  if (parsed) return read_dist_options(*parsed);
  // What was found there may be a password, so it is not quoted.
  return fmt::format(
      "line {}: expected {}. Without a VM, remora reads only constant terms and the https rule of "
      "customize_hostname_check",
      1 + std::ranges::count(text.substr(0, parsed.error().at), '\n'), parsed.error().expected);
}

base::result<tls_options, std::string> read_dist_options(etf::view sides) {
  if (!sides.list()) return std::string("it is not a list [{server, Options}, {client, Options}]");
  for (auto const one : elements_of(sides))
    if (auto const pair = one.tuple<2>();
        !pair || !((*pair)[0].is_atom("server") || (*pair)[0].is_atom("client")))
      return std::string("it has something else beside {server, Options} and {client, Options}");
  tls_options out;
  out.needs_root = true;
  for (auto const& [name, side] : {std::pair("server", &out.server), std::pair("client", &out.client)}) {
    auto const list = find_side(sides, name);
    if (!list) return fmt::format("it has no {{{}, Options}}: this node accepts and dials", name);
    if (auto const wrong = take_side(*list, *side)) return fmt::format("{}: {}", name, *wrong);
  }
  return out;
}

void inherit_server_name(etf::view sides, tls_options& into) {
  tls_side theirs;
  if (auto const client = find_side(sides, "client"))
    for (auto const one : elements_of(*client))
      if (auto const pair = one.tuple<2>())
        (void)take_option((*pair)[0].atom_text().value_or(""), (*pair)[1], theirs);
  if (!into.client.server_name) into.client.server_name = theirs.server_name;
}

void complete(tls_options& o) {
  for (auto [to, from] : {std::pair(&o.server, &o.client), std::pair(&o.client, &o.server)}) {
    if (to->certfile.empty()) {
      to->certfile = from->certfile;
      to->keyfile = from->keyfile;
      to->password = from->password;
      to->more_identities = from->more_identities;
    }
    if (to->cacertfile.empty() && to->cacerts.empty()) {
      to->cacertfile = from->cacertfile;
      to->cacerts = from->cacerts;
    }
  }
}

std::string find_missing(tls_options const& o) {
  auto const server = missing_of(o.server, "server");
  return server.empty() ? missing_of(o.client, "client") : server;
}

std::optional<int> due_warning(std::int64_t left) {
  constexpr std::int64_t day = 86'400;
  for (int const days : {0, 1, 3, 14})
    if (left <= days * day) return days;
  return std::nullopt;
}

} // namespace remora::dist
