// Runs BEAM code as one native process of a remora node.
//
// OTP's suites send their peer functions and funs of the suite, to be run there: that is how they make it link, monitor,
// send and receive. So a peer for them runs code. Here the code is OTP's and the suite's, compiled by the release under
// test; whatever it does to other nodes is done by remora: each process is one of node/process.hpp, and what the code calls
// of pg, global, net_kernel, erpc is native (services.cpp). No garbage, no reductions, no speed: a few thousand lines of tests.
#pragma once

#include "code.hpp"
#include "io/runtime.hpp"
#include "node/core.hpp"
#include "value.hpp"

#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace otp {

// What was raised: error:Reason, exit:Reason or throw:Reason. Not an aggregate, for GCC 12 (processes.cpp).
struct exception {
  exception(value t, value r, value a = {})
      : type(std::move(t)), reason(std::move(r)), arguments(std::move(a)) {}
  value type;
  value reason;
  value arguments{}; // Of error/2: they replace the arity in the top frame.
};
[[noreturn]] void raise(std::string_view reason); // as an error
node::raised to_raised(exception const& e);       // for those who called from outside

int release(); // of OTP, that of the suites

instruction::step find_step(std::string_view name); // nullptr: there is none

class machine {
public:
  explicit machine(node::self me) : me(me) {}
  machine(machine const&) = delete;
  machine& operator=(machine const&) = delete;

  // apply(Module, Function, Arguments); exceptions come out as node::raised.
  node::task<value> apply(value module, value function, values arguments);
  node::task<value> apply(value fun, values arguments);

  // For the instructions.
  struct place {
    module const* in = nullptr;
    std::size_t at = 0;
  };
  struct frame {
    place back;
    values y;
  };
  struct handler { // of `try` and `catch`
    std::size_t frames;
    place at;
  };
  value const& get(operand const& from) const;
  value& put(operand const& to);
  std::size_t count(operand const& literal) const {
    return static_cast<std::size_t>(*literal.literal.as<std::int64_t>());
  }
  void jump(operand const& label) { here.at = label.number; }
  void call(std::string_view module, std::string_view function, std::size_t arity, bool last);
  void call(value const& fun, std::size_t arity);
  void leave(); // return

  node::self me;
  std::vector<value> x = std::vector<value>(1024);
  place here;
  place back; // where `return` goes; empty while the top frame has it
  std::vector<frame> frames;
  std::vector<handler> handlers;
  std::size_t looked_at = 0;                // messages of the mailbox, by this receive
  std::optional<base::time_point> deadline; // of this receive
  std::map<value, value, value_less> dictionary;

  // What cannot be done in one step.
  struct {
    bool wanted = false;
    bool timed = false;
    place loop;
  } wait;
  struct {
    node::native_function const* function = nullptr;
    etf::term arguments;
    bool last = false;
    value frame{}; // Its entry in a stack trace.
  } native;
  std::optional<std::size_t> take; // this message out of the mailbox
  std::optional<etf::atom> behind; // a node that is slow to read: who sends to it waits, as on a BEAM

private:
  node::task<value> run();
  node::task<> carry_out();
  void catch_it(exception const& e);
  values stack(exception const& e) const;
};

// The number of messages, and one of them.
std::size_t mail_count(machine const& m);
etf::term const& mail(machine const& m, std::size_t at);

// A function that is built in: erlang:*, and what lists and maps have of them.
using built_in = value (*)(machine&, value const* arguments);
built_in find_built_in(std::string_view module, std::string_view name, std::size_t arity);

// What rpc and spawn find on the node, besides what the library itself offers there.
void offer_built_ins(node::functions& to);
void offer_module(node::functions& to, module const& m);
void offer_processes(node::functions& to); // apply and spawn in all their forms, rpc and erpc
void offer_services(runtime& node);        // pg, global, net_kernel
void offer_nodes(runtime& node);           // monitor_node, monitor_nodes/2
void offer_internals(runtime& node);       // erts_debug
void offer_stacks(node::functions& to);    // erpc, with the frames of note_stack()
void note_stack(node::self me, values frames);

std::string bytes_of(value const& iodata); // raises badarg
std::size_t bit_size(value const& bits);
value bit_slice(value const& bits, std::size_t from, std::size_t count);
value list_to_bitstring(value const& parts); // Only the last part may end within a byte.

} // namespace otp
