// Tells when a file changes, comes or goes, by the events of its folder: editors and configuration tools write a
// new file and rename it, so a watch on the file itself would look at the old one. Where the path is a link
// that such a tool exchanges (Kubernetes: ..data), that counts as a change too. Changes behind a link into
// another folder are not seen. On a system without such events, it compares the file five times a second.
//
//   io::file_watch const w(executor, files, "/etc/remora/nodes", [] { .. });
//
// What looks at the folder itself may wait for a server of files, and is the worker's.
// A folder that is not there, or goes, is looked for every second. What comes together is told together.
#pragma once

#include "io/worker.hpp"

#include <functional>
#include <memory>
#include <string>

namespace remora::io {

class file_watch {
public:
  // `changed` runs at most once every `gather`, and not after the end of this object.
  file_watch(asio::any_io_executor executor, worker& files, std::string const& path,
             std::function<void()> changed);
  file_watch(file_watch const&) = delete;
  file_watch& operator=(file_watch const&) = delete;
  ~file_watch();

private:
  class state;
  std::shared_ptr<state> state_;
};

} // namespace remora::io
