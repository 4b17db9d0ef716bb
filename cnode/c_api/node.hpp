// The state of the node behind remora.h.
#pragma once

#include "c_api/inbox.hpp"
#include "c_api/own_pid.hpp"
#include "c_api/peers.hpp"
#include "c_api/queued_sends.hpp"
#include "c_api/step_end.hpp"
#include "io/runtime.hpp"
#include "remora.h"

#include <mutex>
#include <thread>

struct remora_node {
  explicit remora_node(remora::runtime_options options)
      : sends(peers, options.limits.connection.out), service(std::move(options)) {}
  // A forked child has a copy of the node, but not its thread.
  bool is_inherited() const { return started_by != remora::c_api::own_pid(); }

  ::pid_t started_by = remora::c_api::own_pid();
  mutable remora::c_api::inbox messages; // remora_fd takes a constant node.
  remora::c_api::step_end announcement;  // Of the messages.
  remora::c_api::peers peers;
  remora::c_api::queued_sends sends;
  std::function<void()> before_flush; // Runs on the node's thread, and sends what waits outside the node.
  bool is_stopping = false;
  remora::runtime service;
  remora::etf::pid process;
  erlang_pid process_for_ei{};
  std::once_flag stopped;
  std::thread thread;
};
