#include "io/file_poll.hpp"

#include <sys/stat.h>
#include <utility>

namespace remora::io {

namespace {
constexpr int unsettled_periods_max = 5; // A file that keeps changing is reported all the same.
} // namespace

file_stamps read_stamps(std::set<std::string> const& paths) {
  file_stamps out;
  for (auto const& path : paths) {
    struct stat info {};
    (void)::stat(path.c_str(), &info);
    std::error_code missing;
    out[path] = {info.st_ino, info.st_size, info.st_ctime, std::filesystem::last_write_time(path, missing)};
  }
  return out;
}

struct file_poll::state {
  worker& files;
  asio::steady_timer pause;
  std::chrono::milliseconds period;
  std::function<void()> changed; // It is empty after the end of the file_poll.
};

file_poll::file_poll(asio::any_io_executor const& executor, worker& files, file_stamps known,
                     std::chrono::milliseconds period, std::function<void()> changed)
    : state_(
          std::make_shared<state>(state{files, asio::steady_timer(executor), period, std::move(changed)})) {
  asio::co_spawn(executor, run(state_, std::move(known)), rethrow);
}

file_poll::~file_poll() {
  state_->changed = {};
  state_->pause.cancel();
}

asio::awaitable<void> file_poll::run(std::shared_ptr<state> s, file_stamps known) {
  std::set<std::string> paths;
  for (auto const& [path, stamp] : known) paths.insert(path);
  if (paths.empty()) co_return;
  auto const look = [paths] { return read_stamps(paths); };
  int unsettled = 0;
  while (s->changed) {
    s->pause.expires_after(s->period);
    co_await s->pause.async_wait(as_result);
    if (!s->changed) co_return;
    auto const stamps = co_await s->files.run(*paths.begin(), look);
    bool const differs = std::exchange(known, stamps) != stamps;
    if (differs && ++unsettled < unsettled_periods_max) continue;
    auto const changed = s->changed; // It may end this poll.
    if (std::exchange(unsettled, 0) > 0 && changed) changed();
  }
}

} // namespace remora::io
