// The service that service_SUITE calls. It does what ordinary programs do: it starts threads and programs, hangs and
// crashes.
#include <remora.hpp>

#include <atomic>
#include <condition_variable>
#include <csignal>
#include <cstdlib>
#include <fcntl.h>
#include <spawn.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <thread>
#include <unistd.h>

namespace {

using namespace remora;
using etf::am;
using etf::make;
using etf::tup;
using status = sender::status;

struct clashing_fields {
  int type;
  int type_; // NOLINT(readability-identifier-naming): It is Gleam's spelling of the other.
};
REMORA_MAP(clashing_fields, type, type_)

std::atomic<int> jobs_begun;
std::atomic<int> jobs_stopped;
std::atomic<int> full_senders;
int ready_calls = 0;

// No shell is involved, because it would reset the signal mask.
std::string output_of(std::string program, std::string argument) {
  std::array<int, 2> ends{};
  if (::pipe2(ends.data(), O_CLOEXEC) != 0) throw std::runtime_error("pipe2");
  posix_spawn_file_actions_t actions;
  posix_spawn_file_actions_init(&actions);
  posix_spawn_file_actions_adddup2(&actions, ends[1], STDOUT_FILENO);
  std::array<char*, 3> const argv{program.data(), argument.data(), nullptr};
  pid_t child = 0;
  if (posix_spawnp(&child, argv[0], &actions, nullptr, argv.data(), environ) != 0)
    throw std::runtime_error(program);
  posix_spawn_file_actions_destroy(&actions);
  ::close(ends[1]);
  std::string out;
  for (char c = 0; ::read(ends[0], &c, 1) == 1;) out += c;
  ::close(ends[0]);
  ::waitpid(child, nullptr, 0);
  return out;
}

void hang() {
  (void)std::fputs("hanging\n", stderr);
  while (true) ::pause();
}

void wait_for_stop() {
  ++jobs_begun;
  std::mutex lock;
  std::unique_lock hold(lock);
  std::condition_variable_any().wait(hold, job_stop_token(), [] { return false; });
  ++jobs_stopped;
}

// Every other one is sent in fragments.
etf::term event(int number) { return make(tup(number, std::string(number % 2 == 1 ? 200'000 : 1, 'x'))); }

// It ignores stop requests, so only a closed sender ends it early.
void produce(sender const& out, etf::pid const& to, int count) {
  for (int i = 1; i <= count; ++i) {
    auto result = out.send(to, event(i), std::chrono::milliseconds(100));
    if (result == status::full) {
      ++full_senders;
      result = out.send(to, event(i), std::stop_token());
    }
    if (result == status::closed) return;
  }
}

class producer : public node::server {
public:
  explicit producer(runtime& service) : service_(service) {}

private:
  answer handle_call(node::self me, node::caller const&, etf::view request) override {
    auto const [to, count] = etf::decode<std::pair<etf::pid, int>>(request);
    thread_ = std::jthread(produce, service_.make_sender(me), to, count);
    return make(am("ok"));
  }

  runtime& service_;
  std::jthread thread_;
};

void add_streams(runtime& service) {
  auto& f = service.functions();
  service.spawn(node::serve<producer>(service), "producer");
  service.spawn_permanent(node::serve<producer>(service), "permanent");
  f.add("m", "full_senders", [] { return full_senders.load(); });
  f.add_blocking("m", "send",
                 [&](etf::pid const& to, int count) { produce(service.make_sender(), to, count); });
  f.add("m", "post", [&](etf::pid const& to, int count) {
    for (int i = 1; i <= count; ++i) (void)service.post([to, i](node::self me) { me.send(to, event(i)); });
  });
  // The queue cannot drain meanwhile, so the thread is joined while it waits.
  f.add("m", "fill", [&](node::self me, etf::pid const& to) {
    auto const out = service.make_sender(me);
    int count = 0;
    while (out.send(to, event(count + 1), std::stop_token()) == status::accepted) ++count;
    std::jthread const blocked([&](std::stop_token const& stop) { (void)out.send(to, event(0), stop); });
    return count;
  });
  f.add("m", "wrong_thread", [](node::self me, etf::pid const& to) -> node::task<> {
    co_await me.blocking([&] { me.send(to, event(0)); });
  });
}

// NOLINTNEXTLINE(misc-no-recursion): It overflows the stack.
int descend(int depth) {
  std::array<char volatile, 256> frame{};
  return depth < 0 ? 0 : descend(depth + 1) + frame[0];
}

void crash(std::string const& how) {
  int volatile* volatile nowhere = nullptr;
  if (how == "null") *nowhere = 1;
  if (how == "overflow") (void)descend(0);
  if (how == "exception") std::thread([] { throw std::runtime_error("uncaught"); }).join();
  (void)std::raise(std::stoi(how));
}

class crasher : public node::server {
  answer handle_call(node::self, node::caller const&, etf::view how) override {
    crash(etf::decode<std::string>(how));
    return std::nullopt;
  }
};

void add_crashes(runtime& service) {
  auto& f = service.functions();
  service.spawn(node::serve<crasher>(), "crasher");
  f.add("m", "crash", crash);
  f.add_blocking("m", "crash_on_pool", crash);
  f.add("m", "crash_later", [](node::self me, std::string how) -> node::task<> {
    co_await me.sleep(std::chrono::milliseconds(1));
    crash(how);
  });
}

void add_mistake(node::functions& f, std::string_view mistake) {
  auto const nothing = [] {};
  if (mistake == "twice") f.add("m", "pid", nothing);
  if (mistake == "module_info") f.add("m", "module_info", nothing);
  if (mistake == "fields") f.add("m", "fields", [](clashing_fields) {});
  if (mistake == "functions")
    for (auto const* const name : {"type", "type_"}) f.add("m", name, nothing);
}

void prepare(runtime& service) {
  auto& f = service.functions();
  service.limit_blocking({.threads = std::getenv("TWO_THREADS") != nullptr ? 2U : 1U, .queued_max = 5000});
  service.on_ready([](auto const&) { ++ready_calls; });
  service.on_event([](auto const&) {});
  f.add("m", "ready_calls", [] { return ready_calls; });
  f.add("m", "pid", [] { return ::getpid(); });
  f.add("m", "dumpable", [] { return ::prctl(PR_GET_DUMPABLE, 0, 0, 0, 0); });
  f.add("m", "same", [](int number) { return number; });
  f.add("m", "tell", [](node::self me, etf::pid const& to) { me.send(to, make(am("told"))); });
  f.add("m", "exists_or_block", [](std::string const& path) {
    bool const exists = ::access(path.c_str(), F_OK) == 0;
    if (!exists) ::usleep(100'000);
    return exists;
  });
  f.add("m", "block_until", [](std::string const& path) {
    while (::access(path.c_str(), F_OK) != 0) ::usleep(1000);
  });
  f.add("m", "is_batched", [](node::self me, etf::view) { return me.raw().initial_call == "remora:call"; });
  f.add("m", "leader", [](node::self me) { return me.leader(); });
  f.add("m", "kill", [](node::self me) { me.exit_other(me.pid(), make(am("kill"))); });
  f.add("m", "raise", [](std::uint8_t kind, std::size_t bytes) {
    throw node::raised{static_cast<node::raised::kind>(kind), make(std::string(bytes, 'x'))};
  });
  f.add("m", "throw_text", [](std::size_t bytes) { throw std::runtime_error(std::string(bytes, 'x')); });
  f.add("m", "end_with",
        [](node::self me, std::size_t bytes) { me.end_with(make(std::string(bytes, 'x'))); });
  f.add("m", "hang", hang);
  f.add("m", "jobs", [] { return std::pair(jobs_begun.load(), jobs_stopped.load()); });
  f.add_blocking("m", "wait_for_stop", wait_for_stop);
  f.add_blocking("m", "size", [](base::bytes_view data) { return data.size(); });
  f.add_blocking("m", "output_of", output_of);
  f.add_blocking("m", "shell", [](std::string const& command) { return std::system(command.c_str()); });
  f.add_blocking("m", "signal", [](int number) { (void)std::raise(number); });
  f.add_blocking("m", "sleep", [](unsigned ms) { ::usleep(ms * 1000); });
  add_streams(service);
  add_crashes(service);
  if (auto const* const mistake = std::getenv("MISTAKE")) add_mistake(f, mistake);
}

} // namespace

int main(int argc, char** argv) {
  if (std::getenv("NO_HANDLERS") == nullptr)
    for (int const number : {SIGSEGV, SIGABRT}) (void)std::signal(number, [](int) { ::_exit(70); });
  return run_service(argc, argv, prepare);
}
