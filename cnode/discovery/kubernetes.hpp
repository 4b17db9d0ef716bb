// The requests of one Kubernetes source: which resource is listed, and which is watched.
//
//   EndpointSlices ── forbidden, or not served ──► Endpoints
//   either of them ── forbidden, or the selector matches no Service ──► pods with these labels
//
// Every round starts at the top, so a role or a Service that changes is followed without a restart.
#pragma once

#include "discovery/lookup.hpp"
#include "discovery/types.hpp"
#include "discovery/watched_list.hpp"

#include <optional>
#include <string_view>

namespace remora::discovery {

class kubernetes_requests {
public:
  explicit kubernetes_requests(kubernetes const& of) : configured_(of), current_(of), watched_(of) {}

  void begin_round();
  // Reads the answer to the latest request. If there is a fallback, the piece has its request and nothing else.
  piece read(question const& asked, answer const& said, std::string_view own_node, limits const& limit);
  // The resource that has answered last.
  std::optional<question> watch() const { return standing_question_of(watched_); }
  bool lists_endpoints() const { return !watched_.slices && !watched_.pods; }

  watched_list& list() { return list_; }
  watched_list const& list() const { return list_; }
  // Reads the list with the events applied. There is no piece if only a new request can tell.
  std::optional<piece> read_events(std::string_view own_node, limits const& limit);

private:
  bool may_list_pods() const;

  kubernetes configured_;
  kubernetes current_; // As configured, but with `slices` and `pods` of the latest request.
  kubernetes watched_;
  watched_list list_;
  std::optional<piece> of_services_{}; // The answer that this round fell back to pods from.
};

} // namespace remora::discovery
