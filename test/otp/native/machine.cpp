#include "machine.hpp"

#include "etf/print.hpp"

#include <algorithm>
#include <array>
#include <cstdio>
#include <cstdlib>
#include <utility>

namespace otp {

using namespace std::string_view_literals;

int release() {
  static int const number = std::atoi(std::getenv("REMORA_OTP_RELEASE"));
  return number;
}

void raise(std::string_view reason) { throw exception(atom("error"), atom(reason)); }

node::raised to_raised(exception const& e) {
  using kind = node::raised::kind;
  return {e.type.is("exit") ? kind::exit : e.type.is("throw") ? kind::throw_ : kind::error, e.reason.term()};
}

value const& machine::get(operand const& from) const {
  switch (from.what) {
  case operand::kind::x: return x[from.number];
  case operand::kind::y: return frames.back().y[from.number];
  default: return from.literal;
  }
}

value& machine::put(operand const& to) {
  return to.what == operand::kind::x ? x[to.number] : frames.back().y[to.number];
}

void machine::leave() { here = std::exchange(back, {}); }

// Built in, or in a module that is loaded, or a native function of the node.
void machine::call(std::string_view module, std::string_view function, std::size_t arity, bool last) {
  if (auto const known = find_built_in(module, function, arity)) {
    x[0] = known(*this, x.data());
    if (last) leave();
    return;
  }
  auto const* const offered = me.node().functions().find(module, function, arity);
  auto const* const home = find_module(module);
  if (auto const* const found = home != nullptr ? home->find(function, arity) : nullptr) {
    if (!last) back = here;
    here = {home, found->entry};
    return;
  }
  if (offered == nullptr) {
    std::fprintf(stderr, "undef: %.*s:%.*s/%zu\n", static_cast<int>(module.size()), module.data(),
                 static_cast<int>(function.size()), function.data(), arity);
    raise("undef");
  }
  values const arguments(x.begin(), x.begin() + static_cast<std::ptrdiff_t>(arity));
  if (module == "erpc" && function == "call") arity = 5; // The shorter ones end in a call of this one.
  native = {offered, list(arguments).term(), last, tup(atom(module), atom(function), arity, nil{})};
}

// The fun's arguments are in x0 and up already; what it has bound comes behind them.
void machine::call(value const& callee, std::size_t arity) {
  auto const* const f = callee.as_fun();
  if (f == nullptr) throw exception(atom("error"), tup(atom("badfun"), callee));
  if (f->home == nullptr && f->opaque.empty())
    return call(f->external_module.text(), f->external_function.text(), arity, false);
  if (f->home == nullptr) raise("undef");
  if (static_cast<std::size_t>(f->arity) != arity) {
    values const arguments(x.begin(), x.begin() + static_cast<std::ptrdiff_t>(arity));
    throw exception(atom("error"), tup(atom("badarity"), tup(callee, list(arguments))));
  }
  std::ranges::copy(f->bound, x.begin() + static_cast<std::ptrdiff_t>(arity));
  back = here;
  here = {f->home, f->home->lambdas[f->index].entry};
}

node::task<value> machine::apply(value module, value function, values arguments) {
  std::ranges::copy(arguments, x.begin());
  auto const* const m = module.as<etf::atom>();
  auto const* const f = function.as<etf::atom>();
  if (m == nullptr || f == nullptr) node::raise_error("badarg");
  try {
    call(m->text(), f->text(), arguments.size(), false);
  } catch (exception const& e) {
    catch_it(e);
  }
  co_return co_await run();
}

node::task<value> machine::apply(value fun, values arguments) {
  std::ranges::copy(arguments, x.begin());
  try {
    call(fun, arguments.size());
  } catch (exception const& e) {
    catch_it(e);
  }
  co_return co_await run();
}

node::task<value> machine::run() {
  constexpr int turn = 4000; // instructions, before others of this node are heard again
  for (int left = turn; here.in != nullptr || native.function != nullptr;) {
    std::optional<exception> raised;
    if (native.function == nullptr) {
      auto const& next = here.in->code[here.at++];
      try {
        if (next.run == nullptr) throw exception(atom("error"), tup(atom("no_instruction"), atom(next.name)));
        next.run(*this, next.operands);
      } catch (exception const& e) {
        raised = e;
      } catch (node::raised const& r) { // a built-in function that asks the library
        raised = exception(atom("error"), value(r.reason));
      }
    }
    if (native.function != nullptr || wait.wanted || take || behind) {
      try {
        co_await carry_out();
      } catch (node::raised const& r) {
        constexpr std::array types{"error"sv, "exit"sv, "throw"sv};
        raised = exception(atom(types[static_cast<std::size_t>(r.how)]), value(r.reason));
      }
    }
    if (raised) catch_it(*raised);
    if (--left == 0) {
      left = turn;
      co_await me.sleep(std::chrono::microseconds(1));
    }
  }
  co_return x[0];
}

values machine::stack(exception const& e) const {
  values out;
  if (here.in == nullptr) return out;
  auto const add = [&](place at) {
    if (at.in == nullptr) return;
    while (at.in->code[--at.at].name != "func_info") {
    }
    auto const& info = at.in->code[at.at].operands;
    bool const has_arguments = out.empty() && !e.arguments.empty();
    out.push_back(
        tup(info[0].literal, info[1].literal, has_arguments ? e.arguments : info[2].literal, nil{}));
  };
  if (native.function != nullptr) out.push_back(native.frame);
  if (native.function == nullptr || !native.last) add(here);
  add(back);
  for (auto at = frames.rbegin(); at != frames.rend(); ++at) add(at->back);
  return out;
}

// The innermost `try` or `catch` goes on with x1 to x3; without one the process ends.
void machine::catch_it(exception const& e) {
  if (handlers.empty()) {
    auto const trace = stack(e);
    note_stack(me, trace);
    std::fprintf(stderr, "%s ends with %s\n", etf::print(list(trace).term()).c_str(),
                 etf::print(tup(e.type, e.reason).term()).c_str());
    throw to_raised(e);
  }
  native.function = nullptr;
  back = {};
  auto const to = handlers.back();
  handlers.pop_back();
  frames.resize(to.frames);
  here = to.at;
  x[0] = value();
  x[1] = e.type;
  x[2] = e.reason;
  x[3] = tup(e.type, nil{}); // a stack, as `raise` takes it
}

std::size_t mail_count(machine const& m) { return m.me.raw().urgent.size() + m.me.raw().mailbox.size(); }

etf::term const& mail(machine const& m, std::size_t at) {
  auto const& urgent = m.me.raw().urgent;
  return at < urgent.size() ? urgent[at].message : m.me.raw().mailbox[at - urgent.size()].message;
}

node::task<> machine::carry_out() {
  if (auto const peer = std::exchange(behind, {})) {
    co_await me.writable(*peer);
    co_return;
  }
  if (auto const at = std::exchange(take, {})) {
    co_await me.receive([left = *at](etf::view) mutable { return left-- == 0; });
    co_return;
  }
  if (std::exchange(wait.wanted, false)) {
    // Nothing that comes is taken here: it wakes the process, which then looks at it in its place.
    auto const wake = [this](etf::view) {
      me.wait_until(me.node().now());
      return false;
    };
    auto const seen = mail_count(*this);
    bool const late = wait.timed && deadline && *deadline <= me.node().now();
    if (!late) co_await me.receive_until(deadline, wake);
    if (mail_count(*this) > seen || !wait.timed) here = wait.loop;
    co_return;
  }
  auto const [function, arguments, last, entry] = native;
  auto answer = co_await (*function)(me, arguments);
  native.function = nullptr;
  x[0] = value(answer);
  if (last) leave();
}

} // namespace otp
