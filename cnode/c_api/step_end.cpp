#include "c_api/step_end.hpp"

#include <utility>

namespace remora::c_api {

void step_end::start(node::core& node, std::function<void()> run) {
  node_ = &node;
  run_ = std::move(run);
  auto const pid = node.spawn([this](node::self me) { return serve(me); }, {}, "step_end");
  node.set_vital(pid);
  process_ = node::local_id_of(pid);
}

void step_end::request() {
  if (std::exchange(is_requested_, true)) return;
  if (auto* const process = node_->find_process(process_)) node::self(*node_, *process).send_last(signal_);
}

node::task<> step_end::serve(node::self me) {
  while (true) {
    co_await me.receive();
    is_requested_ = false;
    run_();
  }
}

} // namespace remora::c_api
