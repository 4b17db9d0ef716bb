// The state of the node behind remora.h.
#pragma once

#include "c_api/peers.hpp"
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
