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

TEST_CASE("kubernetes lease: a release is told from an edit") {
  auto record = answer(200, R"({"metadata": {"resourceVersion": "7"}})").record;
  auto const written = [&](std::string holder, raft::term t) {
    record.is_released = holder.empty();
    record.holder = std::move(holder);
    record.term = t;
    auto const body = lease().to_api({.verb = lease_verb::update, .record = record}, 0).body;
    record = answer(200, body).record;
    return body;
  };
  written("", 12);
  CHECK(record.is_released);
  auto cleared = written("me", 13);
  cleared.replace(cleared.find(R"("me")"), 4, R"("")");
  CHECK(!answer(200, cleared).record.is_released);
}

TEST_CASE(
    "kubernetes lease: a release without a mark, as earlier releases write it, is known by its manager") {
  auto const emptied_by = [](std::string const& manager) {
    return answer(200, R"({"kind": "Lease", "apiVersion": "coordination.k8s.io/v1",
      "metadata": {"name": "app", "namespace": "shop", "resourceVersion": "241", "annotations": {"remora/term": "625716044"},
        "managedFields": [{"manager": ")" +
                           manager + R"(", "operation": "Update", "fieldsType": "FieldsV1",
                           "fieldsV1": {"f:spec": {"f:holderIdentity": {}}}}]},
      "spec": {"holderIdentity": "", "leaseDurationSeconds": 15, "acquireTime": "2026-12-26T05:00:04.412000Z",
               "renewTime": "2026-12-26T05:00:09.127000Z", "leaseTransitions": 0}})")
        .record;
  };
  CHECK(emptied_by("remora").term == 625'716'044);
  CHECK(emptied_by("remora").is_released);
  CHECK(!emptied_by("kubectl-patch").is_released);
}

TEST_CASE("kubernetes lease: version 2 is read, and version 3 adds silent sessions and a marked release") {
  auto record = answer(200, R"({"kind": "Lease", "apiVersion": "coordination.k8s.io/v1",
      "metadata": {"name": "app", "resourceVersion": "241",
                   "annotations": {"remora/term": "625716044", "remora/released": "625716044"}},
      "spec": {"holderIdentity": "", "leaseDurationSeconds": 15, "leaseTransitions": 0}})")
                    .record;
  CHECK((record.is_released && !record.has_horizon && !record.silent_sessions));
  auto const stored = [&](std::string_view part = {}, std::string_view edit = {}) {
    auto body = lease().to_api({.verb = lease_verb::update, .record = record}, 0).body;
    return answer(200, body.replace(body.find(part), part.size(), edit)).record;
  };
  record.has_horizon = true;
  CHECK((stored().is_released && stored().has_horizon));
  CHECK_FALSE(stored("remora-handover", "").is_released);
  for (auto const& sessions : {std::vector<std::uint64_t>{}, {7, 9}}) {
    record.silent_sessions = sessions;
    CHECK((stored().silent_sessions == sessions));
  }
  CHECK_FALSE(stored("625716044 7", "625716043 7").silent_sessions);
  CHECK_FALSE(stored(" 7 9", " 7 x9").silent_sessions);
}

TEST_CASE("kubernetes lease: version 3 is read") {
  auto const record = answer(200, R"({"kind": "Lease", "apiVersion": "coordination.k8s.io/v1",
      "metadata": {"name": "app", "resourceVersion": "241",
                   "annotations": {"remora/term": "625716044", "remora/released": "625716044+",
                                   "remora/silent": "625716044 7 9"}},
      "spec": {"holderIdentity": "remora-handover", "leaseDurationSeconds": 15, "leaseTransitions": 0}})")
                          .record;
  CHECK(record.term == 625'716'044);
  CHECK((record.is_released && record.has_horizon && record.holder.empty()));
  CHECK((record.silent_sessions == std::vector<std::uint64_t>{7, 9}));
}

TEST_CASE("kubernetes lease: a label is no renewal") {
  auto const renewal = [](std::string const& version, std::string const& time) {
    return answer(200, R"({"metadata": {"resourceVersion": ")" + version + R"("}, "spec": {"renewTime": ")" +
                           time + R"("}})")
        .record.renewal;
  };
  CHECK(renewal("7", "noon") == renewal("8", "noon"));
  CHECK(renewal("7", "noon") != renewal("8", "night"));
}

TEST_CASE("kubernetes lease: conflicts and throttling are reported") {
  CHECK(answer(409, "", lease_verb::update).problem.find("answered 409") != std::string::npos);
  auto const throttled = lease().from_api(1, lease_verb::get, discovery::document{429, "", 3s});
  CHECK(throttled.problem.find("answered 429") != std::string::npos);
  CHECK(throttled.retry_after == 3s);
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
