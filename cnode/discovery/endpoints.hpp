// What a Kubernetes API server lists: which pods are ready, and what their nodes are called. In an EndpointSliceList
// (discovery.k8s.io/v1), or in Endpoints, an EndpointsList or a PodList (core/v1).
//
//   ip         base@10.2.0.7
//   pod        base@10-2-0-7.NAMESPACE.pod.DOMAIN           the pod's own record, made of its address
//   hostname   base@HOSTNAME.SERVICE.NAMESPACE.svc.DOMAIN   of a StatefulSet with a headless service
//
// A pod that is not ready gets no traffic from the service. That is all that it means: it may be starting, or has failed
// a probe. Such a node is not dialled, unless `not_ready` asks for it, and stays if it is connected. So does one that is
// terminating, until it is gone.
//
// An answer says in several ways that it is not all: `continue` of a list, the annotation of Endpoints that were cut at a
// thousand addresses, any other status than 200 (410 Gone), or another kind of object. Then nobody is missing. Everything
// in a document is foreign: what is not as it should be is said and left out, the rest counts.
#pragma once

#include "discovery/types.hpp"

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace remora::discovery {

// Path and query of the question, percent-encoded. A service by itself is got by its name, which a role that
// may only `get` allows; with a selector it is listed.
std::string endpoints_target(kubernetes const& of);
// The same of slices or pods, held open: the server sends each object that changes (watched_list.hpp).
std::string changes_target(kubernetes const& of);

// What this node's name says of the others.
struct alike {
  std::string_view basename;
  bool is_v6 = false; // its host is such an address: of a service with both families these count
  std::string_view host{}; // The others' host names end in a dot if this does.
};

struct endpoints {
  std::vector<std::string> nodes{};     // in the document's order, with repetitions
  std::vector<std::string> not_ready{}; // likewise
  std::optional<failed> trouble{};      // none: this is all that there is
  std::optional<failed> warning{};      // The list has no item: the selector or the service matches nothing.
};
endpoints read_endpoints(kubernetes const& of, alike const& own, document const& said, std::size_t nodes_max);

} // namespace remora::discovery
