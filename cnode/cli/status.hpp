// remora status and remora doctor: what nodes say of themselves, and what is wrong.
#pragma once

#include "cli/client.hpp"
#include "face/sheet.hpp"

#include <optional>
#include <string>

namespace remora::cli {

struct status_options {
  bool watch = false;
  bool all = false; // of the whole cluster, as this node sees it
};

int status(client_options const& o, std::string node, status_options const& how);
int doctor(client_options const& o, std::string const& node);
// Checks this machine, which alone decides the exit code, and then `usual_node` or else this user's only node here.
int doctor_here(client_options o, std::string usual_node);
// An empty kind means all.
int entities(client_options const& o, std::string node, std::string const& kind,
             std::optional<std::string> const& key);

face::terminal this_terminal(); // standard output; nothing where it is none

} // namespace remora::cli
