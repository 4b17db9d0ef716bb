// The node behind remora.h, from its start on a thread of its own until it stops or the program exits.
#pragma once

#include "cli/c_api_peers.hpp"
#include "cli/settings.hpp"
#include "io/inbox.hpp"
#include "io/runtime.hpp"
#include "remora.h"

#include <mutex>
#include <thread>
#include <unistd.h>

struct remora_node {
  explicit remora_node(remora::runtime_options options) : service(std::move(options)) {}
  // A forked child has a copy of the node, but not its thread.
  bool is_inherited() const { return started_by != ::getpid(); }

  ::pid_t started_by = ::getpid();
  remora::io::inbox messages;
  remora::c_api::peers peers;
  std::function<void()> before_flush; // Runs on the node's thread, and sends what waits outside the node.
  bool is_stopping = false;
  remora::runtime service;
  remora::etf::pid process;
  erlang_pid process_for_ei{};
  std::once_flag stopped;
  std::thread thread;
};

namespace remora::c_api {

using node_ptr = std::unique_ptr<remora_node, decltype(&remora_free)>;

// These three throw the reason of a failure.
cli::settings read_settings(char const* name, char const* const* options);
node_ptr make_node(cli::settings const& settings);
void start_node(remora_node& node);

void to_ei_pid(etf::view pid, erlang_pid* out);

} // namespace remora::c_api
