// Reports that files have changed, by comparing their stamps on a timer. Unlike the events of a directory
// (io/watch.hpp), a stamp also shows a change behind a link, or of a file that is mounted alone.
#pragma once

#include "io/worker.hpp"

#include <chrono>
#include <cstdint>
#include <filesystem>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <tuple>

namespace remora::io {

// By path: the inode, the size, and the times of the last change and the last write.
using file_stamps =
    std::map<std::string,
             std::tuple<std::uint64_t, std::int64_t, std::int64_t, std::filesystem::file_time_type>>;

file_stamps read_stamps(std::set<std::string> const& paths); // It may block.

class file_poll {
public:
  // Nothing shows when a writer has finished, so `changed` runs once all files have stayed the same for a period. It
  // does not run after the end of this object.
  file_poll(asio::any_io_executor const& executor, worker& files, file_stamps known,
            std::chrono::milliseconds period, std::function<void()> changed);
  file_poll(file_poll const&) = delete;
  file_poll& operator=(file_poll const&) = delete;
  ~file_poll();

private:
  struct state;
  static asio::awaitable<void> run(std::shared_ptr<state> s, file_stamps known);

  std::shared_ptr<state> state_;
};

} // namespace remora::io
