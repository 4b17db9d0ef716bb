// What a VM says about single nodes, by erlang:set_cookie/2 and net_kernel:allow/1. Its companion follows it.
#pragma once

#include <functional>
#include <map>
#include <set>
#include <string>
#include <string_view>

namespace remora::node {

struct admission {
  std::map<std::string, std::string, std::less<>> cookies; // By node.
  std::set<std::string, std::less<>> allowed; // NAME@HOST, NAME@, @HOST or HOST. If empty, all are.

  std::string const* cookie_of(std::string_view node) const; // Null for the node's own cookie.
  bool allows(std::string_view node) const;
};

} // namespace remora::node
