// Translates between the election's view of a Lease (raft/lease_client.hpp) and the API coordination.k8s.io/v1.
//
// The Lease has the annotations `remora/term` and `remora/released`. With entities, `remora/silent` lists the sessions that may
// no longer renew their name leases by reading it, and a released Lease has the holder `remora-handover`.
#pragma once

#include "base/result.hpp"
#include "base/wrong_option.hpp"
#include "discovery/sources.hpp"
#include "discovery/types.hpp"
#include "raft/types.hpp"

#include <cstdint>
#include <optional>
#include <string>

namespace remora::hosts {

struct api_request {
  discovery::http_get where;
  std::string method;
  std::string body;
  base::duration timeout{};
};
using api_answer = base::result<discovery::document, discovery::failed>;

class kubernetes_lease {
public:
  // `access` has the server, its credentials and the default namespace. `name` is [NAMESPACE/]NAME.
  kubernetes_lease(discovery::kubernetes access, std::string const& name);

  std::optional<base::wrong_option> find_wrong() const;
  std::string full_name() const { return access_.ns + "/" + name_; }
  api_request to_api(raft::lease_request const& r, std::int64_t unix_ms) const;
  raft::lease_answer from_api(std::uint64_t id, raft::lease_verb verb, api_answer const& said) const;

private:
  discovery::kubernetes access_;
  std::string name_;
};

} // namespace remora::hosts
