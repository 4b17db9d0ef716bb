// Runs a function once the node has handled all that one read has brought. A thread that is woken then gets many messages at once.
#pragma once

#include "node/core.hpp"

#include <functional>

namespace remora::c_api {

// It is used only on the node's thread.
class step_end {
public:
  void start(node::core& node, std::function<void()> run);
  // The requests of one step lead to one call. There is none after the node has begun to stop.
  void request();

private:
  node::task<> serve(node::self me);

  node::core* node_ = nullptr;
  node::local_id process_ = 0;
  std::function<void()> run_;
  etf::term signal_ = etf::make(etf::am("step_end"));
  bool is_requested_ = false;
};

} // namespace remora::c_api
