// The thread that runs a node, and moves messages between it and the queues of the program.
#pragma once

#include "c_api/node.hpp"

#include <future>

namespace remora::c_api {

class node_thread {
public:
  static void run(remora_node& node, std::promise<void> started); // Returns when the node has stopped.

private:
  static void start_program(remora_node& node);
};

void to_ei_pid(etf::view pid, erlang_pid* out);

} // namespace remora::c_api
