// The arrows between the rooms of cnode/: the linker cannot defend them, because Boost and every room lie on
// one include path. This reads the #include lines instead, and the few words that only the outer rooms may
// use.
//
//   os <- base <- etf <- dist <- node <- hosts <- door <- face <- io <- cli, main
//   node <- otp <- door
#include "unit/checkout.hpp"

#include <doctest/doctest.h>

#include <algorithm>
#include <array>
#include <cctype>
#include <filesystem>
#include <fstream>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <vector>

namespace arrows_test {

namespace {

namespace fs = std::filesystem;

// What each room may include, itself apart; the rooms beside the chain know only what they are built on.
struct room {
  std::string_view name;
  std::vector<std::string_view> sees;
};
std::vector<room> const rooms = {
    {"os", {}},
    {"base", {"os"}},
    {"etf", {"base"}},
    {"dist", {"base", "etf"}},
    {"swim", {"base"}},
    {"raft", {"base"}},
    {"shard", {"base"}},
    {"discovery", {"base", "etf"}},
    {"global", {"base", "etf"}},
    {"pg", {"base", "etf"}},
    {"scope", {"base", "etf"}},
    {"node", {"base", "etf", "dist", "swim", "raft", "discovery", "global", "pg", "scope"}},
    {"otp", {"base", "etf", "node"}},
    {"hosts", {"base", "etf", "dist", "swim", "raft", "discovery", "global", "pg", "scope", "shard", "node"}},
    {"door",
     {"base", "etf", "dist", "swim", "raft", "discovery", "global", "pg", "scope", "shard", "node", "otp",
      "hosts"}},
    {"face",
     {"base", "etf", "dist", "swim", "raft", "discovery", "global", "pg", "scope", "shard", "node", "otp",
      "hosts", "door"}},
    {"io",
     {"base", "etf", "dist", "swim", "raft", "discovery", "global", "pg", "scope", "shard", "node", "otp",
      "hosts", "door", "face", "os"}},
    {"cli",
     {"base", "etf", "dist", "swim", "raft", "discovery", "global", "pg", "scope", "shard", "node", "otp",
      "hosts", "door", "face", "io", "os"}},
    {"c_api", {"base", "etf", "dist", "node", "io", "cli", "os"}},
    {"relink", {"base", "etf", "dist", "node", "io", "cli", "c_api"}},
};

struct source {
  std::string path; // below cnode/
  std::string room; // empty: a file of cnode/ itself, which may see all
  std::vector<std::string> lines;
  bool outer() const {
    return room.empty() || room == "os" || room == "io" || room == "cli" || room == "c_api" ||
           room == "relink";
  }
};

std::vector<source> sources() {
  std::vector<source> out;
  fs::path const root = fs::path(checkout) / "cnode";
  for (auto const& entry : fs::recursive_directory_iterator(root)) {
    auto const extension = entry.path().extension();
    if (extension != ".cpp" && extension != ".hpp") continue;
    source s{.path = fs::relative(entry.path(), root).generic_string(), .room = {}, .lines = {}};
    if (auto const slash = s.path.find('/'); slash != std::string::npos) s.room = s.path.substr(0, slash);
    std::ifstream in(entry.path());
    for (std::string line; std::getline(in, line);) s.lines.push_back(line);
    out.push_back(std::move(s));
  }
  std::sort(out.begin(), out.end(), [](auto const& a, auto const& b) { return a.path < b.path; });
  return out;
}

std::vector<std::string> includes(source const& s, char open, char close) {
  std::vector<std::string> out;
  std::string const start = std::string("#include ") + open;
  for (auto const& line : s.lines)
    if (line.starts_with(start))
      out.push_back(line.substr(start.size(), line.find(close, start.size()) - start.size()));
  return out;
}

std::string_view without_comment(std::string_view line) { return line.substr(0, line.find("//")); }

// Whole words: `FILE` is not in `PROFILE`. (std::regex takes seconds for all lines.)
bool has_word(std::string_view line, std::string_view word) {
  auto const in_word = [&](std::size_t at) {
    return at < line.size() && (std::isalnum(static_cast<unsigned char>(line[at])) != 0 || line[at] == '_');
  };
  auto const goes_on = [&](std::size_t at) { return at > 0 && in_word(at - 1) && in_word(at); };
  for (auto at = line.find(word); at != std::string_view::npos; at = line.find(word, at + 1))
    if (!goes_on(at) && !goes_on(at + word.size())) return true;
  return false;
}

} // namespace

TEST_CASE("every room includes only what its arrows allow") {
  std::set<std::string> seen;
  for (auto const& s : sources()) {
    if (s.room.empty()) continue;
    auto const known =
        std::find_if(rooms.begin(), rooms.end(), [&](room const& r) { return r.name == s.room; });
    REQUIRE_MESSAGE(known != rooms.end(), s.path, " is in a room that the picture does not have");
    seen.insert(s.room);
    for (auto const& file : includes(s, '"', '"')) {
      if (file.find('/') == std::string::npos && s.outer()) continue; // the public headers of cnode/ itself
      auto const from = file.substr(0, file.find('/'));
      bool const allowed =
          from == s.room || std::find(known->sees.begin(), known->sees.end(), from) != known->sees.end();
      CHECK_MESSAGE(allowed, s.path, " includes ", file);
    }
  }
  for (auto const* const name : {"base", "etf", "dist", "node", "otp", "hosts", "door", "face", "io", "cli"})
    CHECK_MESSAGE(seen.contains(name), "no files were found in ", name);
}

TEST_CASE("the modules of c_api and relink form no circle") {
  auto const module_of = [](std::string const& file) { return file.substr(0, file.find('.')); };
  std::map<std::string, std::set<std::string>> uses;
  for (auto const& s : sources())
    for (auto const& file : includes(s, '"', '"'))
      if ((s.room == "c_api" || s.room == "relink") && module_of(file) != module_of(s.path))
        uses[module_of(s.path)].insert(module_of(file));
  REQUIRE(!uses.empty());
  auto const is_leaf = [&](auto const& one) {
    return std::none_of(one.second.begin(), one.second.end(),
                        [&](auto const& m) { return uses.contains(m); });
  };
  while (std::erase_if(uses, is_leaf) > 0) continue;
  for (auto const& left : uses) FAIL_CHECK(left.first, " is in a circle, or uses one");
}

TEST_CASE("only io and cli see sockets, files, clocks and threads") {
  static constexpr std::array<std::string_view, 11> outside = {
      "fstream", "thread", "mutex", "condition_variable", "future", "atomic", "iostream", "filesystem",
      "csignal", "ctime",  "random"};
  // Of C's headers only libraries that compute; and one that neither waits nor looks around.
  static constexpr std::array<std::string_view, 2> computing = {"fmt/", "openssl/"};
  static std::map<std::string_view, std::string_view> const exceptions = {
      {"arpa/inet.h", "base/address.cpp"}}; // addresses as text
  auto const allowed = [&](std::string const& path, std::string_view file) {
    if (!file.ends_with(".h")) return std::find(outside.begin(), outside.end(), file) == outside.end();
    if (file == "ei.h") return path.starts_with("etf/");
    auto const known = exceptions.find(file);
    return (known != exceptions.end() && known->second == path) ||
           std::any_of(computing.begin(), computing.end(), [&](auto of) { return file.starts_with(of); });
  };
  static constexpr std::array<std::string_view, 11> words = {
      "system_clock",  "steady_clock", "high_resolution_clock", "::now()",   "getenv",
      "secure_getenv", "fopen",        "random_device",         "std::cout", "std::cerr",
      "FILE"};
  for (auto const& s : sources()) {
    if (s.outer()) continue;
    for (auto const& file : includes(s, '<', '>')) {
      CHECK_MESSAGE(!file.starts_with("boost/asio"), s.path, " includes ", file);
      CHECK_MESSAGE(allowed(s.path, file), s.path, " includes ", file);
    }
    for (auto const& line : s.lines)
      if (std::any_of(words.begin(), words.end(),
                      [&](auto word) { return has_word(without_comment(line), word); }))
        FAIL_CHECK(s.path, ": ", line);
  }
}

// Relinking and the static program exist only for Linux.
TEST_CASE("only os uses what POSIX lacks, or asks which system this is") {
  std::set<std::string_view> const portable_headers = {
      "ares.h",     "arpa/inet.h",   "ei.h",         "fcntl.h",        "ifaddrs.h",
      "net/if.h",   "netdb.h",       "netinet/in.h", "poll.h",         "pthread.h",
      "pwd.h",      "strings.h",     "sys/ioctl.h",  "sys/resource.h", "sys/socket.h",
      "sys/stat.h", "sys/statvfs.h", "sys/types.h",  "sys/un.h",       "unistd.h"};
  std::set<std::string_view> const libraries = {"fmt", "openssl", "spdlog", "toml++"};
  // The portable headers declare these on some systems, or they need no header.
  std::vector<std::string_view> const forbidden = {
      "\"/proc",     "\"/sys/",      "__linux",       "__APPLE__",  "__GLIBC__",      "_np(",
      "accept4",     "pipe2",        "dup3",          "gettid",     "getrandom",      "group_member(",
      "getpeereid",  "fsync(",       "syscall(",      "ip_mreqn",   "CLOCK_BOOTTIME", "POLLRDHUP",
      "SO_PEERCRED", "SOCK_CLOEXEC", "SOCK_NONBLOCK", "IPPROTO_TCP"};
  for (auto const& s : sources()) {
    if (s.room == "os" || s.room == "relink" || s.path == "static.cpp") continue;
    for (auto const& file : includes(s, '<', '>'))
      if (file.ends_with(".h") && !portable_headers.contains(file) &&
          !libraries.contains(file.substr(0, file.find('/'))))
        FAIL_CHECK(s.path, " includes ", file);
    for (auto const& line : s.lines) {
      auto const has = [code = without_comment(line)](auto text) { return code.find(text) != code.npos; };
      bool const is_condition = (line.starts_with("#if") || line.starts_with("#elif")) && !has("ARES_");
      if (is_condition || std::any_of(forbidden.begin(), forbidden.end(), has))
        FAIL_CHECK(s.path, ": ", line);
    }
  }
}

TEST_CASE("only etf includes ei.h") {
  for (auto const& s : sources())
    for (auto const& file : includes(s, '<', '>'))
      CHECK_MESSAGE((file != "ei.h" || s.room == "etf"), s.path, " includes ", file);
}

TEST_CASE("a source includes its own header first, and every header is included once") {
  for (auto const& s : sources()) {
    if (s.path.ends_with(".hpp")) {
      bool const once = std::find(s.lines.begin(), s.lines.end(), "#pragma once") != s.lines.end();
      CHECK_MESSAGE(once, s.path, " lacks #pragma once");
      continue;
    }
    auto const own = s.path.substr(0, s.path.size() - 4) + ".hpp";
    auto const files = includes(s, '"', '"');
    if (!fs::exists(fs::path(checkout) / "cnode" / own)) continue;
    CHECK_MESSAGE((!files.empty() && files.front() == own), s.path, " does not begin with its own header");
  }
}

} // namespace arrows_test
