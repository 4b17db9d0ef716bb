// Names of nodes, name@host, made of what sources say. A listed name is foreign: it becomes an atom in a VM,
// and is dialled. Here is decided what can be one.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace remora::discovery {

// One @ with something on both sides, no spaces or control characters, UTF-8, at most 255 characters: an atom
// can hold it. What stands around the @ may be more than OTP lets a node of its own be called (net_kernel:
// letters, digits, _ and -), because C nodes choose freely.
bool is_node_name(std::string_view text);

// What can stand before the @.
bool is_basename(std::string_view text);
// A host name or an address: what can stand behind the @, without @.
bool is_host(std::string_view text);
// A trailing dot makes a host name absolute. To OTP, a@host. and a@host are different nodes.
std::string_view without_trailing_dot(std::string_view host);
// For a source that cannot say whether a node's host has that dot: it has one if this node's own host does.
std::string with_own_ending(std::string_view host, std::string_view own_host);

// As file names are matched: * is any text, ? one character (byte). In time of the product of both lengths.
bool matches(std::string_view pattern, std::string_view name);
bool is_allowed(std::vector<std::string> const& patterns, std::string_view name); // No pattern allows all.

// The trailing dot of a host stays. An IPv6 literal loses its brackets, and is written as RFC 5952 has it
// (inet6_tcp takes app@fd00::1). None: that gives no name.
std::optional<std::string> make_node_name(std::string_view basename, std::string_view host);

} // namespace remora::discovery
