#include "c_api/node_thread.hpp"

#include "c_api/error.hpp"
#include "etf/ei.hpp"
#include "io/runtime_parts.hpp"

#include <boost/asio/posix/stream_descriptor.hpp>

namespace remora::c_api {

namespace {

// While the inbox is full, messages stay in the mailbox, and a full mailbox pauses the senders' connections.
node::task<> forward_messages(node::self me, remora_node& node) {
  auto const wake = [&node] {
    (void)node.service.post([&node](node::self waker) {
      if (auto* const program = waker.node().find_process(node.process))
        node::self(waker.node(), *program).wait_until(waker.node().now());
    });
  };
  auto const nothing = [](etf::view) { return false; };
  me.raw().suspended = true; // Otherwise the mailbox of a waiting process may exceed its limit.
  while (true) {
    while (node.messages.is_full(wake)) co_await me.receive_until(std::nullopt, nothing);
    auto const envelope = co_await me.receive();
    inbox::item next{.message = {},
                     .sender = envelope.part(*envelope->element(0)),
                     .is_sent_to_name = envelope->element(1)->is_atom("true"),
                     .own_name = me.raw().name,
                     .is_local = me.speaker() == me.node().name()};
    if (auto const message = envelope->element(2))
      next.message = envelope.part(*message);
    else
      next.message = co_await me.receive();
    node.messages.push(std::move(next));
    node.announcement.request();
  }
}

// Lets Asio watch a descriptor that has another owner.
struct borrowed_descriptor : io::asio::posix::stream_descriptor {
  using io::asio::posix::stream_descriptor::stream_descriptor;
  ~borrowed_descriptor() { release(); }
};

// It runs until the io_context stops. A post to that would wake this thread under Asio's lock, and so twice.
io::asio::awaitable<void> on_each_bell(int bell, std::function<void()> answer) {
  auto const executor = co_await io::asio::this_coro::executor;
  borrowed_descriptor watched(executor, bell);
  while (true) {
    co_await watched.async_wait(borrowed_descriptor::wait_read, io::asio::use_awaitable);
    answer();
  }
}

} // namespace

void node_thread::run(remora_node& node, std::promise<void> started) {
  bool is_ready = false;
  node.service.on_ready([&](runtime::ready_info const&) {
    start_program(node);
    is_ready = true;
    started.set_value();
  });
  auto const result = node.service.run();
  node.sends.forward_and_close();
  node.messages.close();
  if (!is_ready) started.set_exception(std::make_exception_ptr(std::runtime_error(result.detail)));
}

void node_thread::start_program(remora_node& node) {
  auto& parts = *node.service.parts_;
  node.announcement.start(parts.core, [&node] { node.messages.announce(); });
  node.process = parts.core.spawn([&](node::self me) { return forward_messages(me, node); });
  auto& program = *parts.core.find_process(node.process);
  program.wants_envelopes = true;
  program.trap_exit = true;
  program.vital = true; // If it is killed, the node stops.
  to_ei_pid(etf::make(node.process), &node.process_for_ei);
  node.peers.start(parts.core, node.process);
  node.sends.start(parts.core, program);
  auto const answer = [&] { parts.enter([&] { node.sends.answer_bell(); }); };
  io::asio::co_spawn(parts.context, on_each_bell(node.sends.bell(), answer), io::rethrow);
}

void to_ei_pid(etf::view pid, erlang_pid* out) {
  int index = 0;
  if (ei_decode_pid(etf::to_ei(pid), &index, given(out)) != 0) *out = {};
}

} // namespace remora::c_api
