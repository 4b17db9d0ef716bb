// What a URL of PostgreSQL says, as libpq reads it. The hosts are kept apart, because libpq would look them up with a
// blocking call, and would not move on from one that is silent.
#pragma once

#include "base/result.hpp"
#include "base/time.hpp"

#include <map>
#include <optional>
#include <string>
#include <vector>

namespace remora::io {

struct postgres_host {
  std::string name; // It may be the directory of a Unix socket, or empty for the default one.
  std::string address{};
  std::string port{};

  bool needs_lookup() const { return address.empty() && !name.empty() && name[0] != '/' && name[0] != '@'; }
  std::string text() const;
};

struct postgres_url {
  std::map<std::string, std::string> options{};
  std::vector<postgres_host> hosts{};
  std::optional<base::duration> connect_timeout{};
  bool has_password = false;

  // The connection string for one host. Its empty values count, which those of libpq's arrays do not.
  std::string for_host(postgres_host const& host) const;
};

base::result<postgres_url, std::string> read_postgres_url(std::string const& text);

// libpq's messages have several lines.
std::string libpq_message(char const* text);

} // namespace remora::io
