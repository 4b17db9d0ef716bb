// Lets another thread write whole frames to a connection while the node has nothing to write, and tells it how far the
// node's own writes have come. Its functions run on the node's thread.
#pragma once

#include "base/bytes.hpp"
#include "io/stream.hpp"

#include <cstdint>

namespace remora::io {

class guest_writer {
public:
  struct writes {
    std::uint64_t signals = 0;
    std::uint64_t bytes = 0;
    base::buffer unwritten; // The end of the last frame, which the socket has not taken.
  };
  enum class progress : std::uint8_t { some, all, failed };

  virtual ~guest_writer() = default;
  virtual void lend(stream&) = 0;
  virtual writes take_back() = 0; // The guest has stopped writing when it returns.
  virtual bool has_written() = 0; // Since the last call.
  virtual void node_wrote(progress) = 0;
};

} // namespace remora::io
