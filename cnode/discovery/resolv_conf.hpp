// The configuration of the system's resolver, read as glibc reads it (resolv.conf(5)), and the names that it makes of a host name.
#pragma once

#include "base/time.hpp"

#include <chrono>
#include <cstddef>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace remora::discovery {

struct resolv_conf {
  std::vector<std::string> servers{}; // Addresses without a port. One of IPv6 may have a %zone.
  std::vector<std::string> search{};  // Domains without outer dots. The root is the empty text.
  std::size_t ndots = 1;
  base::duration timeout = std::chrono::seconds(5);
  int attempts = 2;
  bool rotate = false;
  bool use_vc = false;
  bool edns0 = false;
  bool no_aaaa = false;
  bool no_tld_query = false;
};

struct resolver_environment {
  std::optional<std::string> localdomain{}; // LOCALDOMAIN replaces the search list.
  std::string res_options{};                // RES_OPTIONS amends the options.
  std::string hostname{};                   // Its domain is the search list if there is no other.
};

// Skips what it does not understand, as glibc does. Without a `nameserver` line the server is 127.0.0.1.
resolv_conf read_resolv_conf(std::string_view text, resolver_environment const& environment);

// The absolute name that the text of a HOSTALIASES file gives to a name without dots (hostname(7)), or else the name.
std::string expand_host_alias(std::string_view aliases, std::string const& name);

struct search_name {
  std::string name; // It has no dot at its end.
  bool is_as_given = false;
  friend bool operator==(search_name const&, search_name const&) = default;
};

// The names to query for `name`, in order.
std::vector<search_name> search_names(std::string_view name, resolv_conf const& conf);

} // namespace remora::discovery
