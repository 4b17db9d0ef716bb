// What OTP's option file says of TLS, and whom a certificate speaks for.
#include "dist/proved_names.hpp"
#include "dist/tls_options.hpp"

#include <doctest/doctest.h>

#include <string>
#include <vector>

namespace dist_tls_test {

using namespace remora;

namespace {

std::string file(std::string const& server, std::string const& client = R"({certfile, "c.pem"})") {
  return "[{server, [" + server + "]}, {client, [" + client + "]}].";
}

std::string refusal(std::string const& server) {
  auto const read = dist::read_dist_optfile(file(server));
  return read ? "" : read.error();
}

} // namespace

TEST_CASE("an ssl_dist_optfile: what it says, and what it leaves out") {
  auto const read = dist::read_dist_optfile(R"(
    %% as in OTP's own manual
    [{server, [{certfile, "/s.pem"}, {keyfile, "/s.key"}, {password, "secret"}, {cacertfile, "/ca.pem"},
               {verify, verify_peer}, {fail_if_no_peer_cert, true}, {secure_renegotiate, true}, {depth, 2},
               {versions, ['tlsv1.3']}, {crl_check, peer},
               {crl_cache, {ssl_crl_hash_dir, {internal, [{dir, "/crls"}]}}}]},
     {client, [{certfile, <<"/c.pem">>}, {ciphers, ["ECDHE-RSA-AES128-GCM-SHA256", "AES256-SHA"]},
               {verify, verify_none}]}].)");
  REQUIRE(read.has_value());
  dist::tls_side const server{.certfile = "/s.pem",
                              .keyfile = "/s.key",
                              .password = "secret",
                              .cacertfile = "/ca.pem",
                              .crlfile = {},
                              .crldir = "/crls",
                              .revoked = dist::revocation::peer,
                              .tls_1_2 = false,
                              .depth = 2,
                              .ciphers = {}};
  CHECK(read->server == server);
  CHECK(read->client.certfile == "/c.pem");
  CHECK(read->client.ciphers == "ECDHE-RSA-AES128-GCM-SHA256:AES256-SHA");
  CHECK_FALSE(read->client.verifies);
  CHECK(read->client.tls_1_2);
  CHECK(read->client.tls_1_3);
}

TEST_CASE("an ssl_dist_optfile: each side proves itself unless it says otherwise") {
  auto read = dist::read_dist_optfile(file(R"({certfile, "s.pem"}, {cacertfile, "ca.pem"})", ""));
  REQUIRE(read.has_value());
  CHECK(read->server.verifies);
  CHECK(read->server.asks_for_certificate);
  CHECK(read->client.verifies);
  dist::complete(*read);
  CHECK(read->client.certfile == "s.pem");
  CHECK(read->client.cacertfile == "ca.pem");
  CHECK(dist::find_missing(*read).empty());

  auto nobody = dist::read_dist_optfile(file(R"({certfile, "s.pem"})"));
  REQUIRE(nobody.has_value());
  dist::complete(*nobody);
  CHECK(dist::find_missing(*nobody).find("no cacertfile") != std::string::npos);
  nobody->server.verifies = nobody->client.verifies = false;
  CHECK(dist::find_missing(*nobody).empty());
  CHECK(dist::find_missing({}).find("no certfile") != std::string::npos);
}

TEST_CASE("an ssl_dist_optfile: what cannot be honoured is refused with words") {
  CHECK(refusal("{verify_fun, {fun ours:verify/3, []}}").find("function of Erlang") != std::string::npos);
  CHECK(refusal("{versions, ['tlsv1.1']}").find("'tlsv1.1'") != std::string::npos);
  CHECK(refusal("{versions, []}") == "server: versions is []; remora needs 'tlsv1.2' or 'tlsv1.3' in it");
  CHECK(refusal("{certfile, 5}") == "server: certfile must be a string that is not empty");
  CHECK(refusal("{verify, true}") == "server: verify must be verify_peer or verify_none");
  CHECK(refusal("{psk_identity, \"x\"}").starts_with("server: psk_identity is not known here"));
  CHECK(refusal("{crl_cache, {ssl_crl_cache, {internal, [{http, 5000}]}}}").find("ssl_crl_hash_dir") !=
        std::string::npos);
  CHECK(refusal("binary") == "server: an option is no {Key, Value}");
  CHECK(refusal("{depth, -1}") == "server: depth must be a number from 0 to 255");
  CHECK(refusal("{ciphers, [#{cipher => aes_128_gcm}]}").find("ciphers has an element") != std::string::npos);
  CHECK_FALSE(dist::read_dist_optfile("[{server, []}].").has_value());
  CHECK_FALSE(dist::read_dist_optfile("{server, []}.").has_value());
  CHECK_FALSE(dist::read_dist_optfile("[{both, []}].").has_value());
  auto const secret = dist::read_dist_optfile(R"([{server, [{password, "swordfish" "} oops])");
  REQUIRE_FALSE(secret.has_value());
  CHECK(secret.error().find("swordfish") == std::string::npos);
}

TEST_CASE("an ssl_dist_optfile: the last of two options counts, and the last of two lists") {
  auto const read = dist::read_dist_optfile(R"(
    [{server, [{certfile, "first.pem"}, {psk_identity, "x"}]}, {client, []},
     {server, [{verify, verify_none}, {certs_keys, [#{certfile => "a.pem"}, #{certfile => "b.pem", keyfile => "b.key"}]},
               {certfile, "ignored.pem"}, {verify, verify_peer}]}].)");
  REQUIRE(read.has_value());
  CHECK(read->server.verifies);
  CHECK(read->server.certfile == "a.pem");
  CHECK(read->server.more_identities == std::vector<dist::tls_identity>{{"b.pem", "b.key", ""}});
}

TEST_CASE("an ssl_dist_optfile: algorithms in each of OTP's spellings, and the https rule") {
  auto const read = dist::read_dist_optfile(file(
      R"({ciphers, [#{key_exchange => any, cipher => aes_256_gcm, mac => aead, prf => sha384},
                    #{key_exchange => ecdhe_rsa, cipher => aes_128_cbc, mac => sha, prf => default_prf}]},
         {signature_algs, [{sha, rsa}, eddsa_ed25519, rsa_pss_rsae_sha256]})",
      "{customize_hostname_check, [{match_fun, public_key:pkix_verify_hostname_match_fun (https)}]}"));
  REQUIRE(read.has_value());
  CHECK(read->server.ciphers == "TLS_AES_256_GCM_SHA384:TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA");
  CHECK(read->server.signatures == std::vector<std::string>{"RSA+SHA1", "ed25519", "rsa_pss_rsae_sha256"});
  CHECK(read->client.matches_wildcards == true);
  CHECK(refusal("\n\n{certfile, os:getenv(\"CERT\")}").starts_with("line 3: "));
}

TEST_CASE("server_name_indication and customize_hostname_check decide which name a certificate needs") {
  dist::tls_options options;
  dist::certificate_names const names{.hosts = {"*.shop.test"}, .nodes = {}};
  CHECK(dist::why_callee_is_refused(options, names, "a@a.shop.test").empty());
  CHECK_FALSE(dist::why_callee_is_refused(options, names, "a@10.0.0.1").empty());
  CHECK_FALSE(dist::proves(dist::names_of_caller(options, names), "a@10.0.0.1"));
  options.client.server_name = "any.shop.test";
  CHECK(dist::why_callee_is_refused(options, names, "a@10.0.0.1").empty());
  CHECK(dist::proves(dist::names_of_caller(options, names), "a@10.0.0.1"));
  options.client.matches_wildcards = false;
  CHECK(dist::why_callee_is_refused(options, names, "a@10.0.0.1").find("wildcard") != std::string::npos);
  options.client.server_name = "";
  CHECK(dist::why_callee_is_refused(options, names, "a@10.0.0.1").empty());
  options.names = dist::tls_names::node;
  CHECK_FALSE(dist::why_callee_is_refused(options, names, "a@10.0.0.1").empty());
}

TEST_CASE("a command names itself after a host that its certificate proves") {
  CHECK(dist::provable_host({}, "db2") == "db2");
  CHECK(dist::provable_host({"db1", "db2"}, "db2") == "db2");
  CHECK(dist::provable_host({"*.example.com", "db1"}, "db2") == "db1");
  CHECK(dist::provable_host({"*.example.com"}, "db2") == "remora.example.com");
}

TEST_CASE("a certificate speaks for its hosts, or its nodes, and nobody else") {
  using names = dist::proved_names;
  CHECK(dist::proves(names(), "a@anything"));
  CHECK_FALSE(dist::proves(std::vector<std::string>(), "a@anything"));
  names const hosts{{"db1.example.com", "*.Shop.example.com", "10.0.0.1", "::1"}};
  for (auto const* const yes : {"a@db1.example.com", "b@DB1.example.com", "a@x.shop.example.com",
                                "a@10.0.0.1", "a@::1", "a@0:0:0:0:0:0:0:1", "db1.example.com"})
    CHECK_MESSAGE(dist::proves(hosts, yes), yes);
  for (auto const* const no : {"a@db2.example.com", "a@shop.example.com", "a@.shop.example.com",
                               "a@y.x.shop.example.com", "a@10.0.0.10", "a@::2", "a@db1", "a@", ""})
    CHECK_MESSAGE(!dist::proves(hosts, no), no);
  names const nodes{{"app@db1", "app_remora@*.example.com"}};
  CHECK(dist::proves(nodes, "app@db1"));
  CHECK(dist::proves(nodes, "app_remora@x.example.com"));
  for (auto const* const no : {"App@db1", "other@db1", "app@db2", "db1", "app@x.example.com"})
    CHECK_MESSAGE(!dist::proves(nodes, no), no);
}

TEST_CASE("a certificate's end is told 14, 3 and 1 days before, and when it has come") {
  constexpr std::int64_t day = 86'400;
  CHECK_FALSE(dist::due_warning(14 * day + 1));
  CHECK(dist::due_warning(14 * day) == 14);
  CHECK(dist::due_warning(3 * day + 1) == 14);
  CHECK(dist::due_warning(3 * day) == 3);
  CHECK(dist::due_warning(day) == 1);
  CHECK(dist::due_warning(1) == 1);
  CHECK(dist::due_warning(0) == 0);
  CHECK(dist::due_warning(-day) == 0);
}

} // namespace dist_tls_test
