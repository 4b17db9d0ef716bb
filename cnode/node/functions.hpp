// The functions that others may call here by rpc, erpc and spawn: a table of module, function and arity.
// Whatever is not in it is undef, as on OTP.
//
//   node::functions& table = service.functions();
//   table.add("calc", "add", [](int a, int b) { return std::int64_t{a} + b; });
//   table.add_blocking("calc", "size", [](base::bytes_view data) { return data.size(); });
//   table.add("calc", "later", [](node::self me, int ms) -> node::task<bool> {
//     co_await me.sleep(std::chrono::milliseconds(ms));
//     co_return true;
//   });
//
// Arguments and results are converted by their C++ types (etf/convert.hpp), and an argument of another type
// raises badarg. Views among the arguments stay valid until the result has been encoded. Whatever a function
// throws fails that one call (node/failure.hpp). A second function of the same name and arity replaces the first:
// a runtime logs that as an error when it starts, and run_service refuses to start.
#pragma once

#include "etf/builder.hpp"
#include "etf/convert.hpp"
#include "node/failure.hpp"
#include "node/process.hpp"
#include "node/task.hpp"

#include <array>
#include <functional>
#include <map>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <tuple>
#include <type_traits>
#include <utility>

namespace remora::node {

// Runs with the arguments as a proper list of the table's arity.
using native_function = std::function<task<etf::term>(self, etf::term arguments)>;

// A function as generated bindings see it.
struct function_signature {
  std::string module;
  std::string name;
  std::vector<etf::type> arguments;
  etf::type result;
};

// With this before its module's name, a function takes and returns Gleam's terms.
inline constexpr std::string_view gleam_prefix = "gleam:";
etf::dialect dialect_of(std::string_view module);

namespace detail {

template <std::size_t N>
std::array<etf::view, N> spread(etf::view arguments) {
  std::array<etf::view, N> out;
  auto list = arguments.list();
  for (auto& a : out) a = *list->next();
  return out;
}

template <class T, class Source>
T decode_argument(Source source, std::size_t position = 1, etf::dialect in = etf::dialect::erlang) {
  try {
    return etf::detail::decode_from<T>(source, in);
  } catch (etf::type_mismatch const& e) {
    raise_badarg(position, e.what());
  }
}

// Calls what returns a result, or nothing, and encodes it.
template <class Call>
etf::term encode_result(Call call, etf::dialect in) {
  using result = std::decay_t<decltype(call())>;
  if constexpr (std::is_void_v<result>) {
    call();
    return etf::make(etf::am(in == etf::dialect::gleam ? "nil" : "ok"));
  } else if constexpr (std::is_same_v<result, etf::term>) {
    return call();
  } else {
    return etf::encode(call(), in);
  }
}

template <class T>
struct awaited : std::type_identity<std::decay_t<T>> {};
template <class T>
struct awaited<task<T>> : std::type_identity<T> {};

template <bool TakesSelf, class Result, class... Parameters>
struct typed_call {
  using values = std::tuple<std::decay_t<Parameters>...>;
  static constexpr bool may_wait = TakesSelf || etf::detail::is_a<Result, task>;

  static function_signature describe(std::string_view module, std::string_view name) {
    return {std::string(module),
            std::string(name),
            {etf::type_of<std::decay_t<Parameters>>()...},
            etf::type_of<typename awaited<Result>::type>()};
  }

  template <std::size_t... I>
  static values decode(etf::view arguments, [[maybe_unused]] etf::dialect in, std::index_sequence<I...>) {
    [[maybe_unused]] auto const given = etf::cursors_of<sizeof...(I)>(arguments);
    return values{decode_argument<std::decay_t<Parameters>>(given[I], I + 1, in)...};
  }

  template <class F>
  static Result invoke(F& f, [[maybe_unused]] self me, values& decoded) {
    return std::apply(
        [&](auto&... value) -> Result {
          if constexpr (TakesSelf)
            return f(me, static_cast<Parameters&&>(value)...);
          else
            return f(static_cast<Parameters&&>(value)...);
        },
        decoded);
  }

  template <class F>
  static etf::term call(F& f, self me, etf::view arguments, etf::dialect in) {
    auto decoded = decode(arguments, in, std::index_sequence_for<Parameters...>());
    return encode_result([&]() -> Result { return invoke(f, me, decoded); }, in);
  }

  template <class F>
  static task<etf::term> run(std::shared_ptr<F> f, self me, etf::term arguments, etf::dialect in) {
    if constexpr (!etf::detail::is_a<Result, task>) {
      co_return call(*f, me, arguments, in);
    } else {
      auto decoded = decode(arguments, in, std::index_sequence_for<Parameters...>());
      if constexpr (std::is_same_v<Result, task<>>) {
        co_await invoke(*f, me, decoded);
        co_return encode_result([] {}, in);
      } else {
        auto result = co_await invoke(*f, me, decoded);
        co_return encode_result(
            [&]() -> auto& { return result; }, in);
      }
    }
  }

  template <class F>
  static task<etf::term> run_blocking(std::shared_ptr<F> f, self me, etf::term arguments, etf::dialect in) {
    auto const work = [&] { return call(*f, me, arguments, in); };
    co_return co_await me.blocking(work);
  }
};

template <class Result, class... Parameters>
typed_call<false, Result, Parameters...> typed_call_of(std::function<Result(Parameters...)> const&);
template <class Result, class... Parameters>
typed_call<true, Result, Parameters...> typed_call_of(std::function<Result(self, Parameters...)> const&);
template <class F>
using call_of = decltype(typed_call_of(std::declval<decltype(std::function(std::declval<F>()))>()));

} // namespace detail

class functions {
public:
  // Runs on the node's thread, so it must not block. To wait, take node::self first and return a task.
  template <class F>
  void add(std::string_view module, std::string_view name, F f) {
    using call = detail::call_of<F>;
    add(
        call::describe(module, name),
        [f = std::make_shared<F>(std::move(f))](etf::dialect in) -> native_function {
          return [f, in](self me, etf::term given) { return call::run(f, me, std::move(given), in); };
        },
        !call::may_wait);
  }
  // Runs on the pool of self::blocking, with the conversions. Several calls run at the same time.
  template <class F>
  void add_blocking(std::string_view module, std::string_view name, F f) {
    using call = detail::call_of<F>;
    static_assert(!call::may_wait,
                  "A blocking function runs on another thread, so it can neither take node::self "
                  "nor return a task: use add() and co_await me.blocking(..).");
    add(call::describe(module, name),
        [f = std::make_shared<F>(std::move(f))](etf::dialect in) -> native_function {
          return
              [f, in](self me, etf::term given) { return call::run_blocking(f, me, std::move(given), in); };
        });
  }
  // One that reads its arguments itself.
  void add(std::string_view module, std::string_view name, std::size_t arity, native_function f);

  native_function const* find(std::string_view module, std::string_view name, std::size_t arity) const;
  std::vector<std::string> names() const;             // "calc:add/2", sorted
  std::vector<function_signature> signatures() const; // sorted likewise

  // The rest is for the node itself.
  // It neither waits nor sees its process, so it needs no process of its own.
  bool is_immediate(std::string_view module, std::string_view name, std::size_t arity) const;
  void mark_built_in();                    // A program may replace the functions that are there now.
  std::string describe_duplicates() const; // A sentence if any other was replaced, or else empty.
  // The stack trace of a failed call has the arity, because arguments may be secrets. Until hide_all_arguments(), a
  // call of an undefined or built-in function shows them, as on OTP.
  etf::term trace(std::string_view module, std::string_view name, etf::view arguments,
                  etf::view cause = {}) const;
  void hide_all_arguments() { hides_all_arguments_ = true; }

private:
  void add(function_signature described, std::function<native_function(etf::dialect)> const& make,
           bool is_immediate = false);

  struct key {
    std::string module;
    std::string name;
    std::size_t arity;
    friend auto operator<=>(key const&, key const&) = default;
  };
  struct borrowed_key {
    std::string_view module;
    std::string_view name;
    std::size_t arity;
  };
  struct less {
    using is_transparent = void;
    static auto tie(auto const& k) {
      return std::tuple(std::string_view(k.module), std::string_view(k.name), k.arity);
    }
    bool operator()(auto const& a, auto const& b) const { return tie(a) < tie(b); }
  };
  struct entry {
    function_signature described;
    native_function plain;
    native_function for_gleam;
    bool is_immediate = false;
    bool is_duplicate = false;
    bool is_built_in = false;
  };
  entry const* find_entry(std::string_view module, std::string_view name, std::size_t arity) const;

  std::map<key, entry, less> table_;
  bool hides_all_arguments_ = false;
};

} // namespace remora::node
