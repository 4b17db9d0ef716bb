// The two files that list nodes. Somebody wrote them by hand: what cannot be read is said with its line, and
// the rest counts all the same.
//
//   .hosts.erlang   'host.example.org'.     atoms or strings as net_adm:host_file/0 reads them, each within a line;
//                                           % begins a comment
//   node file       app@host.example.org    nodes on separate lines or between commas, with or without quotes;
//                                           # or % begins a comment, except inside a name
//
// Both readers take the file's bytes and decode them with base::decode_text().
#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace remora::discovery {

struct file_content {
  std::vector<std::string> entries;   // in their order, each once
  std::optional<std::string> wrong{}; // the first thing that could not be read, with its line
};

file_content read_hosts_file(std::string_view text, std::size_t entries_max);
// A dot after an unquoted name may end an Erlang term, so it stays only if `own_host` ends in a dot too.
file_content read_node_file(std::string_view text, std::size_t entries_max, std::string_view own_host = {});

} // namespace remora::discovery
