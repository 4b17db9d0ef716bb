// The thread that writes what the node has held for half a millisecond (node/standby.hpp).
//
// It touches only the stream, which the node's thread leaves alone until it has taken the bytes back.
#pragma once

#include "io/stream.hpp"
#include "node/standby.hpp"

#include <chrono>
#include <condition_variable>
#include <functional>
#include <mutex>
#include <thread>

namespace remora::io {

class standby_writer final : public node::standby {
public:
  explicit standby_writer(std::function<stream*(std::uint64_t connection)> find) : find_(std::move(find)) {}
  ~standby_writer() override;

  bool begin(std::uint64_t connection) override;
  void add(base::bytes_view bytes, frames kind) override;
  node::held_bytes take_back() override;

private:
  bool start_thread();
  void run();
  void write();

  std::function<stream*(std::uint64_t)> find_;
  std::mutex lock_; // It guards all that follows.
  stream* stream_ = nullptr;
  node::held_bytes held_;
  std::chrono::steady_clock::time_point due_;
  bool is_idle_ = false; // The thread waits without a deadline.
  bool is_stopping_ = false;
  std::condition_variable changed_;
  std::thread thread_;
};

} // namespace remora::io
