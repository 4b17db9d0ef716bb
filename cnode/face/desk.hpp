// What is asked over HTTP, and what is answered. Pure: io/web has the sockets. Nothing here changes the node.
//
//   /metrics   for Prometheus            /healthz   the program lives
//   /          the live page             /readyz    the node is in its cluster (readiness.hpp)
//
// The page asks for /events (live.hpp), /list?of=TABLE&find=TEXT&from=N (listing.hpp), /reasons,
// /entities and /entity?kind=KIND&key=KEY (entities.hpp).
#pragma once

#include "face/access.hpp"
#include "face/live.hpp"
#include "face/metrics.hpp"
#include "face/subject.hpp"

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

namespace remora::face {

struct request { // the headers as they came; what is not there is empty
  std::string_view method;
  std::string_view target;
  std::string_view host;
  std::string_view authorization;
  std::string_view accept;
  std::string_view last_event; // Last-Event-ID
  // Whether the client is known to run as the node's user or as root. It asks the kernel, so scrapes do not call it.
  std::function<bool()> is_own_user = [] { return false; };
};

struct answer {
  unsigned status = 200;
  std::string_view type = "text/plain; charset=utf-8";
  std::string body{};
  bool asks_token = false; // a browser is to ask for it
  // Goes on after this: asked again and again for what there is to add, until the reader is gone.
  std::function<std::string()> more{};
  // The body depends on other nodes. This is polled until it has one, which takes some seconds at most.
  std::function<std::optional<std::string>()> pending{};
};

class desk {
public:
  desk(subject const& s, access who) : subject_(s), access_(std::move(who)), metrics_(s), live_(s) {}

  answer handle(request const& r);
  face::metrics& metrics() { return metrics_; }
  face::access& access() { return access_; }

private:
  bool may_see_names(request const& r) const;
  answer ready(request const& r) const;
  answer show(request const& r, std::string_view path); // to whoever may look
  answer scrape(exposition::form form);
  using question = std::function<node::task<etf::term>(node::self)>;
  answer ask_cluster(question ask);
  answer answer_later(std::string_view type, question ask, std::function<std::string(etf::view)> write);

  subject subject_;
  face::access access_;
  face::metrics metrics_;
  face::live live_;
  std::shared_ptr<std::size_t> questions_ = std::make_shared<std::size_t>(); // These are in flight.
};

answer starting(); // before there is a node to ask
answer too_long(); // to headers beyond the server's limit

} // namespace remora::face
