// A text that a signal handler can build. What does not fit is dropped.
#pragma once

#include <array>
#include <charconv>
#include <cstddef>
#include <cstdint>
#include <string_view>

namespace remora::cli {

class fixed_text {
public:
  fixed_text& operator<<(char c) {
    if (size_ < bytes_.size()) bytes_[size_++] = c;
    return *this;
  }
  fixed_text& operator<<(std::string_view more) {
    for (char const c : more) *this << c;
    return *this;
  }
  void append_number(std::uint64_t number) {
    auto const digits = std::to_chars(bytes_.data() + size_, bytes_.data() + bytes_.size(), number);
    if (digits.ec == std::errc()) size_ = static_cast<std::size_t>(digits.ptr - bytes_.data());
  }
  std::string_view text() const { return {bytes_.data(), size_}; }

private:
  std::array<char, 4096> bytes_{}; // Linux writes so much to a pipe in one piece.
  std::size_t size_ = 0;
};

} // namespace remora::cli
