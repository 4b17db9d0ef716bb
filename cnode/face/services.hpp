// The health of native services. A service that hangs cannot speak for itself, so its VM asks it, and only when somebody
// looks (remora_native_health.erl). cnode/doc/observability.md has the keys of these maps.
//
// By rpc: remora:pool/0 of a service, and remora:services/0 of a companion.
#pragma once

#include "face/diagnosis.hpp"
#include "face/subject.hpp"
#include "face/verdict.hpp"

#include <chrono>
#include <optional>
#include <string>
#include <vector>

namespace remora::face {

// A call with the default timeout fails if a service is silent, or its pool is full, for this long.
inline constexpr auto service_time = std::chrono::seconds(5);

etf::term own_pool(subject const& s); // It is empty before the first job.
std::optional<problem> judge_pool(std::string const& node, etf::view pool);

// The list of the VM's services, each of which has `time` to answer. It is empty if the VM cannot tell.
node::task<etf::term> ask_services(node::self me, std::string vm, base::duration time = service_time);
bool can_ask_vm(subject const& s);
node::task<etf::term> ask_own_vm(node::self me, subject s, base::duration time = service_time);

std::vector<problem> judge_services(etf::view services);
etf::term with_services(etf::term const& report, etf::view services); // It adds their problems too.
void examine_services(etf::view services, std::vector<finding>& out);
void put_services(etf::view report, sheet& to); // And the node's own pool.

void install_services(subject const& s);

} // namespace remora::face
