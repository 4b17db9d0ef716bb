#include "hosts/kubernetes_lease.hpp"

#include <doctest/doctest.h>

#include <string>

namespace remora::hosts_kubernetes_lease_test {

using namespace std::chrono_literals;
using raft::lease_outcome;
using raft::lease_verb;

namespace {

hosts::kubernetes_lease lease(std::string const& name = "app") {
  return {{.basename = {}, .ns = "shop", .server = "https://127.0.0.1:1"}, name};
}

raft::lease_answer answer(unsigned status, std::string body, lease_verb verb = lease_verb::get) {
  return lease().from_api(1, verb, discovery::document{.status = status, .body = std::move(body)});
}

} // namespace

TEST_CASE("kubernetes lease: a name cannot leave its path") {
  for (auto const* const name : {"app", "other/app", "a.b-c"}) CHECK(!lease(name).find_wrong());
  for (auto const* const name : {"App", "a/b/c", "shop/", "/app", "..", "app?x=1", "a b"})
    CHECK_MESSAGE(lease(name).find_wrong(), std::string(name));
  CHECK(lease("other/app").to_api({}, 0).where.target ==
        "/apis/coordination.k8s.io/v1/namespaces/other/leases/app");
}

TEST_CASE("kubernetes lease: an update keeps the version and what others have written") {
  auto record = answer(200, R"({"metadata": {"resourceVersion": "7", "labels": {"team": "a"}},
                                "spec": {"holderIdentity": "other", "leaseDurationSeconds": 40, "leaseTransitions": 2}})")
                    .record;
  CHECK(record.holder == "other");
  CHECK(record.duration == 40s);
  CHECK(record.term == 0);
  record.holder = "me";
  record.term = 12;
  record.duration = 1'500ms;
  auto const request =
      lease().to_api({.verb = lease_verb::update, .record = record, .acquires = true}, 1'735'689'600'042);
  CHECK(request.method == "PUT");
  for (auto const* const part : {R"("team":"a")", R"("leaseTransitions":3)", R"("leaseDurationSeconds":2)",
                                 R"("renewTime":"2025-01-01T00:00:00.042000Z")"})
    CHECK_MESSAGE(request.body.find(part) != std::string::npos, request.body);
  auto const stored = answer(200, request.body).record;
  CHECK(stored.version == "7");
  CHECK(stored.term == 12);
}

TEST_CASE("kubernetes lease: only a Lease counts as one") {
  for (auto const* const body : {"", "<html>", "[]", R"({"metadata": 1, "spec": []})"})
    CHECK(answer(200, body).outcome == lease_outcome::failed);
  CHECK(answer(404, "").outcome == lease_outcome::missing);
  CHECK(answer(404, "", lease_verb::create).outcome == lease_outcome::failed);
  CHECK(answer(409, "", lease_verb::update).outcome == lease_outcome::conflict);
  CHECK(answer(500, R"({"message": "etcd\nis down"})").problem.find('\n') == std::string::npos);
}

} // namespace remora::hosts_kubernetes_lease_test
