// All of this but log_crashes() runs in a signal handler.
#include "cli/crash_report.hpp"

#include "cli/fixed_text.hpp"
#include "cli/log.hpp"
#include "io/recorded_thread.hpp"
#include "os/crash_signals.hpp"

#include <algorithm>
#include <array>
#include <span>

namespace remora::cli {

namespace {

constexpr std::size_t others_named_max = 10; // The line then fits into a fixed_text.

// No format of the log has to escape the result.
void append_plain(fixed_text& line, std::string_view name) {
  for (char const c : name) {
    bool const is_special = static_cast<unsigned char>(c) < ' ' || c == '"' || c == '\\' || c == '\x7f';
    line << (is_special ? '?' : c);
  }
}

// Each name appears once, however many threads run it.
void append_other_work(fixed_text& line, std::string_view own) {
  std::array<node::work_name, others_named_max> named;
  std::size_t count = 0;
  for (auto const* one = io::thread_record::first(); one != nullptr; one = one->next()) {
    auto const name = one->read();
    auto const is_same = [&](node::work_name const& earlier) { return earlier.text() == name.text(); };
    if (name.text().empty() || name.text() == own ||
        std::ranges::any_of(std::span(named).first(count), is_same))
      continue;
    if (count == named.size()) {
      line << " and more";
      return;
    }
    line << (count == 0 ? "; also running: " : ", ");
    append_plain(line, name.text());
    named[count++] = name;
  }
}

void log_crash(int number, std::string_view signal) {
  fixed_text line;
  line << "crashed on signal ";
  line.append_number(static_cast<std::uint64_t>(number));
  line << " (" << signal << ") ";
  auto const* const record = static_cast<io::thread_record const*>(node::work_record::of_this_thread);
  auto const own = record != nullptr ? record->read() : node::work_name();
  if (own.text().empty())
    line << (record != nullptr ? "outside any function" : "on a thread that runs no calls");
  else
    append_plain(line << "in ", own.text());
  append_other_work(line, own.text());
  complain_in_handler("crashed", line.text());
}

} // namespace

void log_crashes() { os::report_crashes(log_crash); }

} // namespace remora::cli
