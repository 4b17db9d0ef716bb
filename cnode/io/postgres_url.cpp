#include "io/postgres_url.hpp"

#include "base/text_file.hpp"
#include "base/utf8.hpp"
#include "io/postgres_security.hpp"
#include "io/postgres_url_syntax.hpp"
#include "os/libpq.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <chrono>
#include <sstream>
#include <string_view>
#include <utility>

namespace remora::io {

namespace {

std::vector<std::string> list_in(libpq_options const& options, char const* key) {
  std::vector<std::string> out;
  auto const value = value_in(options, key);
  std::istringstream items(value.empty() ? value : value + ",");
  for (std::string one; std::getline(items, one, ',');) out.push_back(one);
  return out;
}

std::optional<int> whole_number_of(std::string const& text) {
  int number = 0;
  auto const* const end = text.data() + text.size();
  auto const read = std::from_chars(text.data(), end, number);
  return read.ec == std::errc() && read.ptr == end ? std::optional(number) : std::nullopt;
}

// As in libpq, zero or less means no timeout, and one second means two before version 17.
base::result<std::optional<base::duration>, std::string> connect_timeout_in(libpq_options const& options) {
  auto const given = value_in(options, "connect_timeout");
  auto text = base::trim(given);
  if (text.starts_with('+') && !text.starts_with("+-")) text.remove_prefix(1);
  auto const seconds = given.empty() ? 0 : whole_number_of(std::string(text));
  if (!seconds) return std::string("connect_timeout must be a whole number of seconds");
  int const seconds_min = os::libpq().PQlibVersion() < 170'000 ? 2 : 1;
  std::optional<base::duration> out;
  if (*seconds > 0) out = std::chrono::seconds(std::max(*seconds, seconds_min));
  return out;
}

base::result<std::vector<postgres_host>, std::string> hosts_in(libpq_options const& options) {
  auto names = list_in(options, "host");
  auto addresses = list_in(options, "hostaddr");
  auto ports = list_in(options, "port");
  auto const count = std::max({names.size(), addresses.size(), std::size_t{1}});
  if (names.empty()) names.resize(count);
  if (addresses.empty()) addresses.resize(count);
  if (ports.size() <= 1) ports.assign(count, value_in(options, "port"));
  if (names.size() != count || addresses.size() != count || ports.size() != count)
    return std::string("host, hostaddr and port must list the same number of servers");
  std::vector<postgres_host> out;
  for (std::size_t i = 0; i < count; ++i) {
    if (auto const port = whole_number_of(ports[i]).value_or(0);
        !ports[i].empty() && (port < 1 || port > 65'535))
      return fmt::format("its port is no number from 1 to 65535, or {}", malformed_postgres_url);
    out.push_back({names[i], addresses[i], ports[i]});
  }
  return out;
}

std::optional<std::string> find_unsupported(libpq_options const& options) {
  auto const is_one_of = [&](char const* key, std::initializer_list<std::string_view> values) {
    auto const value = value_in(options, key);
    return value.empty() || std::find(values.begin(), values.end(), value) != values.end();
  };
  if (!is_one_of("service", {})) return "service is not supported; write its settings into the URL";
  if (!is_one_of("replication", {"false", "off", "no", "0"})) return "replication is not supported";
  if (!is_one_of("gssencmode", {"disable", "prefer"}))
    return "gssencmode must be disable or prefer; use sslmode";
  if (!is_one_of("client_encoding", {"UTF8", "utf8", "UTF-8", "utf-8", "auto"}))
    return "client_encoding must be UTF8";
  if (!is_one_of("target_session_attrs", {"any", "read-write", "primary"}))
    return "target_session_attrs must be any, read-write or primary, because remora writes";
  return std::nullopt;
}

// libpq checks values only when it connects, so it gets a directory in which no socket can be.
std::optional<std::string> find_wrong_value(postgres_url const& url) {
  auto const& pq = os::libpq();
  auto const nowhere = url.for_host({.name = "/dev/null"});
  if (pq.PQping(nowhere.c_str()) != PQPING_NO_ATTEMPT) return std::nullopt;
  auto* const refused = pq.PQconnectStart(nowhere.c_str());
  auto message = libpq_message(pq.PQerrorMessage(refused));
  pq.PQfinish(refused);
  return message;
}

} // namespace

std::string postgres_host::text() const {
  auto const where = name.empty() || address.empty() || name == address
                         ? (name.empty() ? address : name)
                         : fmt::format("{} ({})", name, address);
  return (where.empty() ? "the default socket" : where) + (port.empty() ? "" : ", port " + port);
}

std::string postgres_url::for_host(postgres_host const& host) const {
  auto all = options;
  all["host"] = host.name;
  all["hostaddr"] = host.address;
  all["port"] = host.port;
  std::string out;
  for (auto const& [key, value] : all) {
    out += key + "='";
    for (char const c : value) {
      if (c == '\'' || c == '\\') out += '\\';
      out += c;
    }
    out += "' ";
  }
  return out;
}

base::result<postgres_url, std::string> read_postgres_url(std::string const& text) {
  if (!os::libpq().problem.empty()) return os::libpq().problem;
  auto const trimmed = base::trim(text); // A secret that comes from a file ends with a newline.
  if (trimmed.empty()) return std::string("the URL is empty");
  auto given = parse_postgres_url(std::string(trimmed));
  if (!given) return given.error();

  auto defaults = libpq_defaults();
  defaults.erase("service");
  defaults.erase("client_encoding");
  auto effective = *given;
  effective.merge(defaults);
  if (auto const unsupported = find_unsupported(effective)) return *unsupported;
  auto hosts = hosts_in(effective);
  if (!hosts) return hosts.error();
  auto options = with_later_security(*given, effective);
  if (!options) return options.error();
  auto const connect_timeout = connect_timeout_in(effective);
  if (!connect_timeout) return connect_timeout.error();

  postgres_url out{.options = std::move(*options),
                   .hosts = std::move(*hosts),
                   .connect_timeout = *connect_timeout,
                   .has_password = given->contains("password") || given->contains("sslpassword")};
  out.options["client_encoding"] = "UTF8";
  out.options["gssencmode"] = "disable"; // Asking Kerberos would block the thread.
  out.options.emplace("fallback_application_name", "remora");
  // OpenSSL would otherwise prompt for the password of an encrypted key.
  if (value_in(effective, "sslpassword").empty()) out.options["sslpassword"] = "none";
  if (auto const wrong = find_wrong_value(out)) return *wrong;
  return out;
}

std::string libpq_message(char const* text) {
  std::istringstream words(text == nullptr ? "" : text);
  std::string out;
  for (std::string word; words >> word;) out += (out.empty() ? "" : " ") + word;
  return out.empty() ? "libpq gave no reason" : base::to_valid_utf8(out);
}

} // namespace remora::io
