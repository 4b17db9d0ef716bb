// Node lists in the forms that people save, and the names that a node may have.
#include "base/own_name.hpp"
#include "discovery/files.hpp"
#include "unit/saved_forms.hpp"

#include <doctest/doctest.h>

#include <string>
#include <vector>

namespace files_nodes_test {

using namespace remora;
using strings = std::vector<std::string>;

TEST_CASE("node list: every saved form gives the nodes of the clean file") {
  auto forms = test::saved_forms("# ours\na@10.0.0.1\n\nb@fd00::1\n");
  forms.insert(forms.end(),
               {"% ours\n'a@10.0.0.1'. % first\n'b@fd00::1'.%second\n", "a@10.0.0.1,\nb@fd00::1,\n",
                "; c@h\n// d@h\na@10.0.0.1; b@fd00::1", "['a@10.0.0.1', 'b@fd00::1'].",
                "[#c@h\n  \"a@10.0.0.1\",\n  \"b@fd00::1\"\n]\n", R"([:"a@10.0.0.1", :"b@fd00::1"])",
                "- a@10.0.0.1\n- \"b@fd00::1\"\n", "a@10.0.0.1.\nb@fd00::1.\n",
                "\u2018a@10.0.0.1\u2019\u00a0\n\u200b\u201cb@fd00::1\u201d\n",
                "# caf\xe9\na@10.0.0.1\nb@fd00::1"});
  for (auto const& form : forms) {
    CAPTURE(form);
    for (auto const* const own_host : {"own.host", "own.host."}) {
      auto const read = discovery::read_node_file(form, 10, own_host);
      CHECK(read.entries == strings{"a@10.0.0.1", "b@fd00::1"});
      CHECK_FALSE(read.wrong);
    }
  }
}

TEST_CASE("node list: a host keeps its dot in quotes, or if this node's host has one") {
  auto const read = [](std::string const& text, std::string_view own_host) {
    return discovery::read_node_file(text, 10, own_host).entries;
  };
  for (auto const& form : test::saved_forms("a@h.x.\n- b@h.x. # second\nc@h.x., d@h.x\n")) {
    CHECK(read(form, "own.") == strings{"a@h.x.", "b@h.x.", "c@h.x.", "d@h.x"});
    CHECK(read(form, "own") == strings{"a@h.x", "b@h.x", "c@h.x", "d@h.x"});
  }
  for (auto const* const own_host : {"own", "own."}) {
    for (std::string const dotted : {"'a@h.'", "'a@h.'.", "[\"a@h.\"].", "a@h.."})
      CHECK_MESSAGE(read(dotted, own_host) == strings{"a@h."}, dotted);
    for (std::string const plain : {"a@h", "'a@h'.", "[a@h].", "a@h .", "\u2018a@h\u2019."})
      CHECK_MESSAGE(read(plain, own_host) == strings{"a@h"}, plain);
  }
  for (auto const& form : test::saved_forms("'a.example.'.\n'localhost.'. b.\n"))
    CHECK(discovery::read_hosts_file(form, 10).entries == strings{"a.example.", "localhost.", "b"});
  for (auto const* const bad : {"'a..'.", "'.'."})
    CHECK(discovery::read_hosts_file(bad, 10).wrong == "line 1: it has no host name");
}

TEST_CASE("node list: punctuation is reported with its line and never dialled") {
  for (std::string const bad :
       {"'b@h", "b@h\"", "node=b@h", "b@h:4369", "b@h#old", "b@h/24", "{b@h}", "b\u200b@h"}) {
    CAPTURE(bad);
    auto const read = discovery::read_node_file("a@h\n" + bad + "\nc@h\n", 10);
    CHECK(read.entries == strings{"a@h", "c@h"});
    CHECK(read.wrong.value_or("").starts_with("line 2: the "));
  }
}

TEST_CASE("node list: .hosts.erlang in every saved form, and with Erlang's escapes") {
  for (auto const& form : test::saved_forms("% ours\n'a.example'.\nb.\n"))
    CHECK(discovery::read_hosts_file(form, 10).entries == strings{"a.example", "b"});
  CHECK(discovery::read_hosts_file(R"('\x61\x{62}\143\.x'.)", 10).entries == strings{"abc.x"});
  CHECK(discovery::read_hosts_file(R"('a\n'.)", 10).wrong == "line 1: it has no host name");
}

// Discovery drops no node after an answer that has a complaint.
TEST_CASE("node list: UTF-16 and UTF-32 are reported, and are not an empty list") {
  for (auto const& form : test::wide_forms("'a@h'.\nb.\n"))
    for (auto const& read : {discovery::read_node_file(form, 10), discovery::read_hosts_file(form, 10)}) {
      CHECK(read.entries.empty());
      CHECK(read.wrong == test::wide_refusal);
    }
}

TEST_CASE("own name: what erl refuses is refused with the reason") {
  for (auto const* const name : {"My_app-1@host.example", "a@::1", "a@h\u00f6st"})
    CHECK_FALSE(base::find_wrong_in_own_name(name));
  for (auto const* const name : {"my.app@h", "a+b@h", "caf\u00e9@h", "'a@h'"})
    CHECK(base::find_wrong_in_own_name(name).value_or("").ends_with("_ and - before the @"));
  for (auto const* const name : {"a@\u0436", "a@h\t"})
    CHECK(base::find_wrong_in_own_name(name).value_or("").ends_with("after the @"));
}

} // namespace files_nodes_test
