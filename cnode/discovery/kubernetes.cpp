#include "discovery/kubernetes.hpp"

#include <utility>

namespace remora::discovery {

void kubernetes_requests::begin_round() {
  current_ = configured_;
  of_services_.reset();
}

piece kubernetes_requests::read(question const& asked, answer const& said, std::string_view own_node,
                                limits const& limit) {
  auto out = discovery::read(current_, asked, said, own_node, limit);
  auto const is = [&](cause why) { return out.trouble && out.trouble->why == why; };
  if (!current_.pods && current_.slices && (is(cause::forbidden) || is(cause::no_such_name))) {
    current_.slices = false;
    return {.more = questions_of(current_, own_node)};
  }
  bool const fell_back_to_endpoints = !current_.pods && configured_.slices && !current_.slices;
  if (fell_back_to_endpoints && is(cause::forbidden))
    out.trouble->text += ", or better `list` and `watch` of endpointslices in the group discovery.k8s.io";
  list_.forget_list();
  if (!out.trouble && !(of_services_ && out.warning)) {
    watched_ = current_;
    if (watch()) list_.set_list(std::get<document>(said).body);
  }
  // Endpoints drop a pod as soon as it terminates, so they cannot tell it from one that is gone.
  out.keeps_connected = fell_back_to_endpoints;

  if (!current_.pods && may_list_pods() && (is(cause::forbidden) || out.warning)) {
    of_services_ = std::move(out);
    current_.pods = true;
    return {.more = questions_of(current_, own_node)};
  }
  if (!of_services_) return out;
  if (is(cause::forbidden)) {
    out = *std::exchange(of_services_, std::nullopt);
    if (out.warning)
      out.warning->text += "; to match the labels of pods, the role needs `list` and `watch` of pods";
  } else if (out.warning && of_services_->warning) {
    out.warning->text = of_services_->warning->text + ", and no pod";
  } else if (out.warning) { // The selector may well match a Service that cannot be read.
    out = *std::exchange(of_services_, std::nullopt);
  }
  return out;
}

// A list that has become empty may need a fallback, so it is asked for like one that cannot be read.
std::optional<piece> kubernetes_requests::read_events(std::string_view own_node, limits const& limit) {
  auto body = list_.apply_events();
  if (!body) return std::nullopt;
  auto out = discovery::read(watched_, http_get{}, document{.status = 200, .body = std::move(*body)},
                             own_node, limit);
  if (!out.trouble && !out.warning) return out;
  list_.forget_list();
  return std::nullopt;
}

// A pod does not say which Services select it, except for the one that gives it a host name.
bool kubernetes_requests::may_list_pods() const {
  return !configured_.selector.empty() &&
         (configured_.service.empty() || configured_.how == addressing::hostname);
}

} // namespace remora::discovery
