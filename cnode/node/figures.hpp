// What a node can say of its connections and of the room that is left: for those who look at it (face/).
#pragma once

#include "base/time.hpp"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <string>

namespace remora::node {

// One connection, since it was opened.
struct traffic {
  std::uint64_t bytes_in = 0;
  std::uint64_t bytes_out = 0;
  std::uint64_t signals_in = 0;
  std::uint64_t signals_out = 0;
  std::uint64_t reads = 0;
  std::uint64_t writes = 0;
  std::uint64_t read_max = 0; // bytes of the largest
  std::uint64_t write_max = 0;

  void read(std::size_t bytes) {
    bytes_in += bytes;
    ++reads;
    read_max = std::max<std::uint64_t>(read_max, bytes);
  }
  void written(std::size_t bytes) {
    bytes_out += bytes;
    ++writes;
    write_max = std::max<std::uint64_t>(write_max, bytes);
  }
};

struct peer_figures {
  enum class state : std::uint8_t { dialling, awaited, up };
  std::string name;
  state where = state::dialling;
  std::uint64_t connection = 0;
  // The rest of one that is up.
  base::time_point since{};
  std::string address{};
  bool hidden = false;
  bool incoming = false;
  bool remora = false; // a node like this one
  std::uint64_t flags = 0;
  std::uint32_t creation = 0;
  node::traffic traffic{};
  std::size_t waiting_bytes = 0; // to be written
  bool busy = false;             // more than the high mark: senders wait
  bool command = false;          // It has proved to be a command of this node's owner (node/admission.hpp).
};

} // namespace remora::node
