// The service that native_SUITE and the benchmark call: one function for each type and each way to fail.
#include "../bench/native/work.h"

#include <remora.hpp>

#include <condition_variable>
#include <cstdio>
#include <mutex>
#include <sstream>
#include <thread>
#include <unistd.h>
#include <unordered_map>

namespace shop {

enum class colour { red, RGBDarkBlue }; // NOLINT(readability-identifier-naming): Users have such names.
REMORA_ENUM(colour, red, RGBDarkBlue)

enum class verdict { maybe, ok, error };
REMORA_ENUM(verdict, maybe, ok, error)

struct item {
  std::uint16_t id;
  std::optional<std::string> note;
};
REMORA_MAP(item, id, note)

struct point {
  double x;
  double y;
};
REMORA_RECORD(point, x, y)

struct user {
  std::string name;
  colour likes;
};
REMORA_ELIXIR_STRUCT(user, "Shop.User", name, likes)

struct tree {
  int type;
  std::vector<tree> children;
};
REMORA_RECORD(tree, type, children)

} // namespace shop

namespace {

using namespace remora;
using etf::am;
using etf::make;

template <class T>
T same(T value) {
  return value;
}

// Blocking work waits here until the test opens it, so that no verdict depends on a clock.
class gate {
public:
  void pass() {
    std::unique_lock hold(lock_);
    ++waiting_;
    opened_.wait(hold, [this] { return is_open_; });
    --waiting_;
  }
  void open() {
    std::lock_guard const hold(lock_);
    is_open_ = true;
    opened_.notify_all();
  }
  int waiting() {
    std::lock_guard const hold(lock_);
    return waiting_;
  }

private:
  std::mutex lock_;
  std::condition_variable opened_;
  bool is_open_ = false;
  int waiting_ = 0;
};
gate the_gate;

class patient_server : public node::async_server {
public:
  explicit patient_server(runtime& service) : service_(service) {}

private:
  bool was_refused_ = false;

  node::task<> init(node::self me) override {
    auto const name = make(am("patient"));
    auto const outcome = co_await service_.names().register_name(me, name, me.pid());
    was_refused_ = outcome.said == hosts::names::outcome::what::no;
  }

  node::task<answer> handle_call(node::self me, node::caller const& from, etf::view request) override {
    if (request.is_atom("was_refused")) co_return make(was_refused_);
    if (request.is_atom("throw")) throw 42;
    if (request.is_atom("empty")) co_return etf::term();
    if (request.is_atom("thread")) {
      replier_ = std::jthread([this, from] {
        (void)service_.post([from](node::self poster) { poster.reply(from, make(am("from_thread"))); });
      });
      co_return std::nullopt;
    }
    if (request.is_atom("wait")) co_await me.blocking([] { the_gate.pass(); });
    co_return make(co_await me.blocking([&] { return ++calls_; }));
  }

  runtime& service_;
  int calls_ = 0;
  std::jthread replier_;
};

void add_types(node::functions& f) {
  f.add("t", "i8", same<std::int8_t>);
  f.add("t", "u8", same<std::uint8_t>);
  f.add("t", "i32", same<int>);
  f.add("t", "i64", same<std::int64_t>);
  f.add("t", "u64", same<std::uint64_t>);
  f.add("t", "single", same<float>);
  f.add("t", "text", same<std::string>);
  f.add("t", "bytes", same<base::bytes_view>);
  f.add("t", "list", same<std::vector<bool>>);
  f.add("t", "map", same<std::unordered_map<std::string, std::vector<int>>>);
  f.add("t", "tuple", same<std::tuple<etf::atom, std::pair<etf::pid, etf::reference>>>);
  f.add("t", "optional", same<std::optional<int>>);
  f.add("Elixir.T", "optional", same<std::optional<int>>);
  f.add("t", "variant", same<std::variant<std::monostate, int, shop::point, std::string_view>>);
  f.add("t", "item", same<shop::item>);
  f.add("t", "user", same<shop::user>);
  f.add("t", "tree", same<shop::tree>);
  f.add("t", "second", [](int, shop::item const& second) noexcept { return second.id; });
  f.add("t", "count", [n = 0]() mutable { return ++n; });
  f.add("t", "later", [](node::self me, std::string const& text) -> node::task<std::string> {
    co_await me.sleep(std::chrono::milliseconds(1));
    co_return text;
  });
}

// The generated modules must compile with the reserved words of Erlang and Gleam as names.
void add_reserved_words(node::functions& f) {
  std::istringstream words(
      "after and andalso band begin bnot bor bsl bsr bxor case catch cond div else end fun if let "
      "maybe not of or orelse receive rem try when xor as assert auto const delegate derive echo "
      "fn implement import macro opaque panic pub test todo type use native service length 3d");
  for (std::string word; words >> word;) f.add("maybe", word, [] { return shop::verdict::maybe; });
}

etf::term fail_by(etf::atom const& how) {
  etf::builder b;
  if (how == "infinity") return make(std::numeric_limits<double>::infinity());
  if (how == "nan") return make(std::numeric_limits<double>::quiet_NaN());
  if (how == "long_atom") return make(am(std::string(256, 'a')));
  if (how == "huge_atom") return make(etf::atom(std::string(5000, 'a')));
  if (how == "not_utf8") return make(am("\xff"));
  if (how == "surrogate") return make(etf::atom("\xed\xa0\x80"));
  if (how == "duplicate_key") return b.map(2).atom("a").integer(1).atom("a").integer(2).take();
  if (how == "unfinished") return b.tuple(2).atom("ok").take();
  if (how == "empty_pid") return make(etf::tup(etf::pid()));
  if (how == "too_large") return make(std::string(200U << 20U, 'x'));
  if (how == "bad_enum") return etf::encode(static_cast<shop::colour>(7));
  if (how == "empty_reason") throw node::raised{node::raised::kind::error, {}};
  if (how == "int") throw 42;
  if (how == "exception") throw std::runtime_error("disk full");
  return {};
}

// The protocol of the benchmark's port and C-node (test/bench/native/request.h).
node::task<> answer_messages(node::self me) {
  while (true) {
    auto const message = co_await me.receive();
    auto const request =
        etf::decode<std::tuple<etf::pid, etf::view, base::bytes_view, std::uint64_t>>(message);
    auto const rounds = std::get<3>(request);
    auto const answer = [from = std::get<0>(request),
                         ref = message.part(std::get<1>(request))](node::self by, std::uint64_t result) {
      by.send(from, make(etf::tup(from, ref, result)));
    };
    auto const size = std::get<2>(request).size();
    if (rounds == 0)
      answer(me, work(size, rounds));
    else
      me.spawn([=](node::self child) -> node::task<> {
        answer(child, co_await child.blocking([&] { return work(size, rounds); }));
      });
  }
}

void prepare(runtime& service) {
  auto& f = service.functions();
  add_types(f);
  add_reserved_words(f);
  f.add("fail", "here", fail_by);
  f.add_blocking("fail", "on_pool", fail_by);
  f.add("fail", "send_empty", [](node::self me, etf::pid const& to) { me.send(to, {}); });
  f.add("fail", "abort", [] { std::abort(); });
  f.add("fail", "stall", [] { std::this_thread::sleep_for(std::chrono::milliseconds(150)); });
  f.add("pool", "limit", [&](std::size_t threads, std::size_t queued) {
    service.limit_blocking({threads, queued});
  });
  f.add_blocking("pool", "wait", [](std::string_view text) { return the_gate.pass(), text; });
  f.add("pool", "waiting", [] { return the_gate.waiting(); });
  f.add("pool", "open", [] { the_gate.open(); });
  f.add("os", "getpid", [] { return ::getpid(); });
  f.add("io", "say", [](std::string const& line) { (void)std::fprintf(stderr, "%s\n", line.c_str()); });
  auto const bench = [](base::bytes_view data, std::uint64_t rounds) { return work(data.size(), rounds); };
  f.add("bench", "work", bench);
  f.add_blocking("bench", "blocking", bench);
  service.spawn(answer_messages, "bench");
  service.spawn(node::serve<patient_server>(service), "patient");
}

} // namespace

int main(int argc, char** argv) { return run_service(argc, argv, prepare); }
