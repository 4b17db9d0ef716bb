// Bytes that leave within a millisecond, even if a user's function blocks the node's thread meanwhile.
//
// The node usually takes them back first. It can then write them together, or replace the last frames by one.
#pragma once

#include "base/bytes.hpp"

#include <cstddef>
#include <cstdint>

namespace remora::node {

struct held_bytes {
  base::buffer bytes;
  std::size_t written = 0;      // The socket has taken so many.
  std::size_t committed = 0;    // So many have to leave as they are.
  std::size_t withdrawable = 0; // The number of frames that follow them.

  void commit() {
    committed = bytes.size();
    withdrawable = 0;
  }
};

// It serves one connection at a time, to which nothing else may write until take_back().
class standby {
public:
  enum class frames : std::uint8_t { committed, one_withdrawable };

  virtual ~standby() = default;
  virtual bool begin(std::uint64_t connection) = 0; // It returns false if it cannot serve now.
  virtual void add(base::bytes_view bytes, frames kind) = 0;
  virtual held_bytes take_back() = 0;
};

} // namespace remora::node
