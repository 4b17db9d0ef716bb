// What each thread runs for the application. The report of a crash and the pool's figures both read it.
#pragma once

#include "etf/atom.hpp"

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <string_view>

namespace remora::node {

class process;

// "calc:add/2", "the server store" or "the process native". It never has arguments, which may be secrets.
// It owns its text, so that another thread or a signal handler can read it while the process ends.
class work_name {
public:
  void assign(process const& p);
  void clear() { size_ = 0; }
  std::string_view text() const { return {bytes_.data(), std::min<std::size_t>(size_, bytes_.size())}; }

private:
  static constexpr std::size_t part_bytes_max = 120; // A longer module, function or name is cut.
  void append(std::string_view part);

  std::array<char, 2 * part_bytes_max + 8> bytes_;
  std::uint8_t size_ = 0;
};

// io/recorded_thread.hpp implements it.
class work_record {
public:
  virtual void set(process const& p) = 0;
  virtual void clear() = 0;

  inline static thread_local constinit work_record* of_this_thread = nullptr; // Most threads have none.

protected:
  ~work_record() = default;
};

// This thread runs the process while it lives.
class recorded_turn {
public:
  explicit recorded_turn(process const& p) : record_(work_record::of_this_thread) {
    if (record_ != nullptr) record_->set(p);
  }
  recorded_turn(recorded_turn const&) = delete;
  recorded_turn& operator=(recorded_turn const&) = delete;
  ~recorded_turn() {
    if (record_ != nullptr) record_->clear();
  }

private:
  work_record* record_;
};

// The running process calls these around a function of the table.
void begin_function(process& p, etf::atom const& module, etf::atom const& function, std::size_t arity);
void end_function(process& p);

} // namespace remora::node
