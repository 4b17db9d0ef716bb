// The name by which a command connects to a node. A VM makes an atom of each name that it hears and never forgets one,
// and probes come every few seconds for months. So the same few names are used again and again: a number that no other
// command of this machine has just now, and a mark of the machine, as others visit the node, too.
#pragma once

#include "io/descriptor.hpp"
#include "os/facilities.hpp"

#include <memory>
#include <optional>
#include <string>
#include <string_view>

namespace remora::io {

class visitor_name {
public:
  explicit visitor_name(std::string_view host); // what stands behind the @
  std::string const& text() const { return text_; }

private:
  std::string text_;
  std::unique_ptr<descriptor> held_; // a local socket has the number, as long as the name is in use
  std::optional<os::name_claim> claim_;
};

} // namespace remora::io
