#include "cli/log.hpp"

#include "base/line_gates.hpp"
#include "base/utf8.hpp"
#include "cli/fixed_text.hpp"
#include "etf/builder.hpp"
#include "etf/tags.hpp"
#include "io/clock.hpp"
#include "io/line_writer.hpp"

#include <boost/json/object.hpp>
#include <boost/json/serialize.hpp>

#include <fmt/format.h>
#include <spdlog/common.h>
#include <spdlog/details/log_msg.h>
#include <spdlog/details/os.h>
#include <spdlog/pattern_formatter.h>

#include <array>
#include <csignal>
#include <cstring>
#include <ctime>
#include <memory>
#include <mutex>
#include <poll.h>
#include <unistd.h>

namespace remora::cli {

namespace {

constexpr std::size_t text_bytes_max = 64U << 10U; // of one line's text, and of each field

enum class form : std::uint8_t { text, json, term };
form written_as = form::text;
io::level threshold = io::level::info;
bool silent = false;

spdlog::level::level_enum to_spdlog(io::level l) {
  switch (l) {
  case io::level::debug: return spdlog::level::debug;
  case io::level::info:
  case io::level::notice: return spdlog::level::info;
  case io::level::warning: return spdlog::level::warn;
  case io::level::error: return spdlog::level::err;
  }
  return spdlog::level::info;
}

std::string bounded(std::string const& text) { return base::to_valid_utf8(text.substr(0, text_bytes_max)); }

timespec wall_clock() {
  timespec now{};
  (void)::clock_gettime(CLOCK_REALTIME, &now); // A signal handler may call this one.
  return now;
}

std::string as_json(io::event const& e) {
  boost::json::object line;
  auto const now = wall_clock();
  line["time"] =
      fmt::format("{:.3f}", static_cast<double>(now.tv_sec) + static_cast<double>(now.tv_nsec) / 1e9);
  line["level"] = io::name_of(e.level);
  line["event"] = bounded(e.name);
  line["text"] = bounded(e.text);
  for (auto const& [key, value] : e.fields) line[bounded(key)] = bounded(value);
  return base::to_json_line(boost::json::serialize(line)) + "\n";
}

// As a port with {packet, 4} has it: the length, then the external format.
std::string packet(etf::builder const& term) {
  auto const bytes = base::as_text(term.bytes());
  auto const size = static_cast<std::uint32_t>(bytes.size() + 1);
  std::string out;
  for (int const shift : {24, 16, 8, 0}) out += static_cast<char>(size >> static_cast<unsigned>(shift));
  out += static_cast<char>(etf::tag::version);
  return out.append(bytes);
}

// {log, Level, Microseconds, Event, Text, [{Key, Value}]}, text as binaries.
std::string as_term(io::event const& e) {
  auto const now = wall_clock();
  etf::builder b;
  b.tuple(6).atom("log").atom(io::name_of(e.level));
  b.integer(std::int64_t{now.tv_sec} * 1'000'000 + now.tv_nsec / 1'000);
  b.binary(bounded(e.name)).binary(bounded(e.text)).list(e.fields.size());
  for (auto const& [key, value] : e.fields) b.tuple(2).binary(bounded(key)).binary(bounded(value));
  b.nil();
  return packet(b);
}

// The pattern's colours, where a terminal has them.
std::string as_text(io::event const& e) {
  thread_local auto const pattern = // it keeps the time that it wrote last
      std::make_unique<spdlog::pattern_formatter>("%Y-%m-%d %H:%M:%S.%e %^%l%$ %v");
  static bool const colours =
      spdlog::details::os::in_terminal(stderr) && spdlog::details::os::is_color_terminal();
  static constexpr std::array<std::string_view, 5> colour = {"\033[36m", "\033[32m", "\033[32m",
                                                             "\033[33m\033[1m", "\033[31m\033[1m"};
  auto whole = std::string_view(e.text).substr(0, text_bytes_max);
  if (whole.ends_with('\n')) whole.remove_suffix(1); // of what was printed: each line has its end
  auto const text = base::to_line(whole);
  spdlog::details::log_msg const line("remora", to_spdlog(e.level), text);
  spdlog::memory_buf_t bytes;
  pattern->format(line, bytes);
  std::string out(bytes.data(), bytes.size());
  if (!colours) return out;
  out.insert(line.color_range_end, "\033[m");
  out.insert(line.color_range_start, colour.at(static_cast<std::size_t>(e.level)));
  return out;
}

std::string to_line(io::event const& e) {
  switch (written_as) {
  case form::text: break;
  case form::json: return as_json(e);
  case form::term: return as_term(e);
  }
  return as_text(e);
}

// One log; lines come from the thread that serves, and those that say what was left out from the writing one.
class log_lines {
public:
  void write(io::event const& e) {
    std::lock_guard const hold(lock_);
    std::string_view reason;
    for (auto const& [key, value] : e.fields)
      if (key == "reason") reason = value;
    auto const now = io::now();
    if (gates_.pass(e.name, reason, now, std::min(e.text.size(), text_bytes_max))) return put(e);
    if (called_) return;
    called_ = true;
    writer_.call_at(io::to_steady(*gates_.next_deadline()), [this] { tell_left_out(); });
  }
  io::line_writer& writer() { return writer_; }

  void tell_left_out() {
    std::lock_guard const hold(lock_);
    called_ = false;
    for (auto const& l : gates_.take_left_out()) {
      auto const what = l.reason.empty() ? l.event : fmt::format("{} ({})", l.event, l.reason);
      put({io::level::warning,
           "left_out",
           fmt::format("{} more lines were suppressed: {}", l.lines, what),
           {{"of", l.event}, {"reason", l.reason}, {"lines", std::to_string(l.lines)}}});
    }
  }

private:
  void put(io::event const& e) { writer_.write(STDERR_FILENO, to_line(e)); }
  // Called with the writer's lock held: it takes no other one.
  static std::string unread(std::uint64_t lines) {
    return to_line({io::level::warning,
                    "left_out",
                    fmt::format("{} log lines were dropped because the log was not being read", lines),
                    {{"of", "log"}, {"lines", std::to_string(lines)}}});
  }

  std::mutex lock_;
  base::line_gates gates_;
  bool called_ = false;
  io::line_writer writer_{unread};
};

// From the first line of `remora run` on. Never destroyed: its thread may be in the middle of a write.
log_lines* lines = nullptr;

// What was logged before a failed check, too.
void on_abort(int) {
  if (lines != nullptr) (void)lines->writer().wait_in_handler();
}

// The next three write what as_json() and as_term() do, without the heap.
void put_error_json(fixed_text& line, std::string_view event, std::string_view text) {
  auto const now = wall_clock();
  line << R"({"time":")";
  line.append_number(static_cast<std::uint64_t>(now.tv_sec));
  line << '.';
  for (long const unit : {100'000'000, 10'000'000, 1'000'000})
    line << static_cast<char>('0' + now.tv_nsec / unit % 10);
  line << R"(","level":"error","event":")" << event << R"(","text":")" << text << "\"}\n";
}

void put_sized(fixed_text& to, std::string_view bytes) {
  for (unsigned const shift : {24U, 16U, 8U, 0U}) to << static_cast<char>(bytes.size() >> shift);
  to << bytes;
}

void put_error_term(fixed_text& line, std::string_view event, std::string_view text) {
  auto const now = wall_clock();
  auto const microseconds = std::int64_t{now.tv_sec} * 1'000'000 + now.tv_nsec / 1'000;
  fixed_text term;
  auto const put = [&term](auto... bytes) -> fixed_text& {
    return (term << ... << static_cast<char>(bytes));
  };
  put(etf::tag::version, etf::tag::small_tuple, 6);
  for (std::string_view const atom : {"log", "error"}) put(etf::tag::small_atom_utf8, atom.size()) << atom;
  put(etf::tag::small_big, 7, 0);
  for (unsigned shift = 0; shift < 7 * 8; shift += 8) put(microseconds >> shift);
  for (auto const binary : {event, text}) put_sized(put(etf::tag::binary), binary);
  put_sized(line, put(etf::tag::nil).text());
}

} // namespace

void open_log(log_options const& options) {
  written_as = options.format == "json" ? form::json : options.format == "term" ? form::term : form::text;
  silent = options.level == "none";
  for (auto const l :
       {io::level::debug, io::level::info, io::level::notice, io::level::warning, io::level::error})
    if (io::name_of(l) == options.level) threshold = l;
  if (lines != nullptr) return;
  lines = new log_lines();
  std::signal(SIGABRT, on_abort); // NOLINT(cert-err33-c): it ends all the same
}

void log(io::event const& e) {
  if (silent || e.level < threshold) return;
  lines->write(e);
}

void announce(ready_line const& r) {
  std::string line;
  if (written_as == form::term) {
    etf::builder b;
    b.tuple(5).atom("ready").binary(r.node).unsigned_integer(r.port).unsigned_integer(r.creation);
    line = packet(b.binary(r.version));
  } else {
    line = boost::json::serialize(boost::json::object{{"event", "ready"},
                                                      {"node", r.node},
                                                      {"port", r.port},
                                                      {"creation", r.creation},
                                                      {"version", r.version}}) +
           "\n";
  }
  lines->writer().write(STDOUT_FILENO, std::move(line), [](int problem) {
    // A full disk, say: whoever waits for the line should find this instead.
    complain(std::string("the ready line cannot be written to standard output: ") + std::strerror(problem));
  });
}

void complain(std::string const& what) {
  io::event const failed{io::level::error, "failed", what, {}};
  auto const line = written_as != form::text ? to_line(failed) : "remora: " + base::to_line(what) + "\n";
  if (lines == nullptr) {
    std::fputs(line.c_str(), stderr);
    return;
  }
  lines->writer().write_last(STDERR_FILENO, line);
}

void complain_in_handler(std::string_view event, std::string_view text) {
  fixed_text line;
  switch (written_as) {
  case form::text: line << "remora: " << text << '\n'; break;
  case form::json: put_error_json(line, event, text); break;
  case form::term: put_error_term(line, event, text); break;
  }
  if (lines != nullptr) (void)lines->writer().wait_in_handler();
  // A log that nobody reads must not keep the program from ending.
  pollfd room{.fd = STDERR_FILENO, .events = POLLOUT, .revents = 0};
  constexpr std::chrono::milliseconds wait_max = io::line_writer::last_words_time;
  if (::poll(&room, 1, static_cast<int>(wait_max.count())) != 1 || room.revents != POLLOUT) return;
  [[maybe_unused]] auto const written = ::write(STDERR_FILENO, line.text().data(), line.text().size());
}

void close_log() {
  if (lines == nullptr) return;
  lines->tell_left_out();
  (void)lines->writer().wait();
}

} // namespace remora::cli
