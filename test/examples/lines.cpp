// Streams the lines of a file to a process, as fast as its connection takes them.
#include <remora.hpp>

#include <fstream>
#include <thread>

using namespace remora;

node::task<> stream(node::self me, sender out, std::string path, etf::pid to) {
  std::jthread const reader([&, id = me.pid()](std::stop_token const& stop) {
    std::ifstream file(path);
    for (std::string line; std::getline(file, line);)
      if (out.send(to, etf::make(etf::tup(id, line)), stop) == sender::status::closed) return;
    (void)out.send(id, etf::make(etf::am(file.eof() ? "normal" : "unreadable")), stop);
  });
  me.link(to); // The stream ends if the subscriber crashes or its connection is lost.
  me.end_with(co_await me.receive());
}

int main(int argc, char** argv) {
  return run_service(argc, argv, [](runtime& service) {
    service.functions().add("lines", "stream", [&](std::string const& path, etf::pid const& to) {
      return service.spawn(
          [&service, path, to](node::self me) { return stream(me, service.make_sender(me), path, to); });
    });
  });
}
