// A list of Kubernetes objects, and the events of a watch on it. Each event is a line of JSON with a whole object, which
// replaces the object of the same name. Polls replace the whole list, so an event that is lost costs one poll interval.
#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>

namespace remora::discovery {

class watched_list {
public:
  static constexpr std::size_t pending_bytes_max = std::size_t{8} << 20U;

  void set_list(std::string body) { list_ = std::move(body); }
  void forget_list() { list_.reset(); }

  void receive(std::string_view bytes);
  bool has_events() const { return has_overflowed_ || pending_.find('\n') != std::string::npos; }
  // Consumes the complete lines, and returns the new list. There is none without a list, or if a line is not a usable event.
  std::optional<std::string> apply_events();

private:
  std::optional<std::string> list_;
  std::string pending_;
  bool has_overflowed_ = false;
};

} // namespace remora::discovery
