#include "c_api/call.hpp"

#include "os/completion.hpp"

namespace remora::c_api {

namespace {

class pending_call {
public:
  pending_call(remora_node& node, node_call const& call) : node_(node) {
    // The signal comes with the end of the function, so also if it never runs or its process is killed.
    std::shared_ptr<os::completion> signal(&ended_, [](os::completion* ended) { ended->signal(); });
    (void)node.service.post(
        [this, &call, signal = std::move(signal)](node::self me) { return run(me, call); });
  }
  pending_call(pending_call const&) = delete;
  pending_call& operator=(pending_call const&) = delete;

  ~pending_call() {
    if (!has_ended_) {
      (void)node_.service.post(
          [process = process_](node::self me) { me.exit_other(*process, etf::make(etf::am("kill"))); });
      wait();
    }
  }

  int result() {
    wait();
    if (error_) std::rethrow_exception(error_);
    if (!result_) fail_as_stopped();
    return *result_;
  }

private:
  node::task<> run(node::self me, node_call const& call) {
    *process_ = me.pid();
    node_.sends.forward();
    try {
      result_ = co_await call(me, program_of(me, node_));
    } catch (...) {
      error_ = std::current_exception();
    }
  }

  void wait() {
    ended_.wait();
    has_ended_ = true;
  }

  remora_node& node_;
  std::shared_ptr<etf::pid> process_ = std::make_shared<etf::pid>();
  os::completion ended_;
  bool has_ended_ = false;
  std::optional<int> result_;
  std::exception_ptr error_;
};

} // namespace

void require_usable(remora_node const* node) {
  if (given(node)->is_inherited())
    fail("the node was started before fork(), and only the parent process can use it");
}

int run_on_node(remora_node* node, node_call const& call) {
  require_usable(node);
  cancel_state const uncancelled(PTHREAD_CANCEL_DISABLE);
  pending_call pending(*node, call);
  cancel_state const as_before(uncancelled.before());
  return pending.result();
}

int on_node(remora_node* node, node_call const& call) {
  return guarded([&] { return run_on_node(node, call); });
}

node::self program_of(node::self me, remora_node const& node) {
  auto* const program = me.node().find_process(node.process);
  if (program == nullptr) fail_as_stopped();
  return {me.node(), *program};
}

} // namespace remora::c_api
