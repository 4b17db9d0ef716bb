#include "hosts/kubernetes_lease.hpp"

#include <boost/json/parse.hpp>
#include <boost/json/serialize.hpp>
#include <boost/json/value.hpp>

#include <fmt/chrono.h>
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <charconv>
#include <chrono>
#include <limits>
#include <sstream>
#include <utility>

namespace remora::hosts {

namespace {

namespace json = boost::json;

constexpr std::string_view term_annotation = "remora/term";
// It has the term that was released, and a plus sign if extended leases were running.
constexpr std::string_view released_annotation = "remora/released";
constexpr std::string_view silent_annotation =
    "remora/silent"; // It has the term, and then the silent sessions.
// Earlier releases take this for another program, and so wait for the Lease to expire.
constexpr std::string_view released_with_horizon = "remora-handover";
constexpr std::size_t server_message_max = 300;
constexpr std::int64_t int32_max = std::numeric_limits<std::int32_t>::max();

// Kubernetes takes names as RFC 1123 subdomains. Nothing else may get into the path of a request.
bool is_object_name(std::string_view name) {
  auto const is_alnum = [](char c) { return (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9'); };
  return !name.empty() && name.size() <= 253 && is_alnum(name.front()) && is_alnum(name.back()) &&
         std::ranges::all_of(name, [&](char c) { return is_alnum(c) || c == '-' || c == '.'; });
}

json::object parse_object(std::string const& text) {
  boost::system::error_code error;
  auto value = json::parse(text, error);
  return !error && value.is_object() ? std::move(value.get_object()) : json::object();
}

json::object& object_in(json::object& outer, std::string_view key) {
  auto& value = outer[key];
  return value.is_object() ? value.get_object() : value.emplace_object();
}

std::string string_in(json::object& outer, std::string_view key) {
  auto const* const text = outer[key].if_string();
  return text != nullptr ? std::string(text->data(), text->size()) : std::string();
}

std::int64_t count_in(json::object& outer, std::string_view key) {
  auto const* const number = outer[key].if_int64();
  return number != nullptr ? std::clamp<std::int64_t>(*number, 0, int32_max) : 0;
}

// The server insists on six decimals.
std::string micro_time(std::int64_t unix_ms) {
  return fmt::format("{:%Y-%m-%dT%H:%M:%S}.{:03}000Z", fmt::gmtime(unix_ms / 1'000), unix_ms % 1'000);
}

// Earlier releases do not mark their release, but the server records which program wrote each field last.
bool has_remora_written_holder(json::object& metadata) {
  auto* const managers = metadata["managedFields"].if_array();
  if (managers == nullptr) return false;
  for (auto& one : *managers) {
    auto* const entry = one.if_object();
    if (entry != nullptr && string_in(*entry, "manager") == "remora" &&
        object_in(object_in(*entry, "fieldsV1"), "f:spec").contains("f:holderIdentity"))
      return true;
  }
  return false;
}

// Earlier releases keep the annotation when they take the Lease over, so it counts only with its own term.
std::optional<std::vector<std::uint64_t>> read_silent_sessions(std::string const& text, raft::term term) {
  std::istringstream in(text);
  std::vector<std::uint64_t> sessions;
  std::uint64_t number = 0;
  if (!(in >> number) || number != term) return std::nullopt;
  while (in >> number) sessions.push_back(number);
  return in.eof() && std::ranges::is_sorted(sessions) ? std::optional(sessions) : std::nullopt;
}

raft::lease_record record_of(std::string const& body) {
  auto lease = parse_object(body);
  raft::lease_record out{.holder = string_in(object_in(lease, "spec"), "holderIdentity"),
                         .duration =
                             std::chrono::seconds(count_in(object_in(lease, "spec"), "leaseDurationSeconds")),
                         .version = string_in(object_in(lease, "metadata"), "resourceVersion"),
                         .document = body};
  auto const term = string_in(object_in(object_in(lease, "metadata"), "annotations"), term_annotation);
  std::from_chars(term.data(), term.data() + term.size(), out.term);
  if (out.term >= raft::limits{}.term_max) out.term = 0;
  auto& spec = object_in(lease, "spec");
  out.renewal = fmt::format("{} {} {}", string_in(spec, "acquireTime"), string_in(spec, "renewTime"),
                            count_in(spec, "leaseTransitions"));
  auto& metadata = object_in(lease, "metadata");
  auto const mark = string_in(object_in(metadata, "annotations"), released_annotation);
  out.silent_sessions =
      read_silent_sessions(string_in(object_in(metadata, "annotations"), silent_annotation), out.term);
  out.has_horizon = out.holder == released_with_horizon && mark == term + "+";
  if (out.has_horizon) out.holder.clear();
  out.is_released = out.holder.empty() && out.term != 0 &&
                    (mark == term || out.has_horizon || has_remora_written_holder(metadata));
  return out;
}

} // namespace

kubernetes_lease::kubernetes_lease(discovery::kubernetes access, std::string const& name)
    : access_(std::move(access)), name_(name.starts_with('/') ? name : name.substr(name.find('/') + 1)) {
  if (name_.size() < name.size()) access_.ns = name.substr(0, name.find('/'));
}

std::optional<base::wrong_option> kubernetes_lease::find_wrong() const {
  auto const wrong = [](char const* text) {
    return base::wrong_option{.key = "kubernetes_lease", .text = text};
  };
  if (!is_object_name(name_) || (!access_.ns.empty() && !is_object_name(access_.ns)))
    return wrong("must be NAME or NAMESPACE/NAME, in lower-case letters, digits, - and .");
  if (access_.server.empty())
    return wrong(
        "needs an API server, and KUBERNETES_SERVICE_HOST is not set; outside a pod, set kubernetes_server");
  if (!access_.server.starts_with("https://"))
    return base::wrong_option{.key = "kubernetes_server", .text = "must be https://HOST[:PORT]"};
  if (access_.ns.empty())
    return wrong("must be NAMESPACE/NAME here, because no service account names a namespace");
  return std::nullopt;
}

api_request kubernetes_lease::to_api(raft::lease_request const& r, std::int64_t unix_ms) const {
  bool const creates = r.verb == raft::lease_verb::create;
  api_request out{.where = {.server = access_.server,
                            .target = fmt::format("/apis/coordination.k8s.io/v1/namespaces/{}/leases{}",
                                                  access_.ns, creates ? "" : "/" + name_),
                            .token_file = access_.token_file,
                            .ca_file = access_.ca_file},
                  .method = "GET",
                  .body = {},
                  .timeout = r.timeout};
  if (r.verb == raft::lease_verb::get) return out;
  // The document that was read has the resourceVersion, and the labels that others have put on it.
  auto lease = parse_object(r.record.document);
  lease["apiVersion"] = "coordination.k8s.io/v1";
  lease["kind"] = "Lease";
  object_in(lease, "metadata")["name"] = name_;
  auto& annotations = object_in(object_in(lease, "metadata"), "annotations");
  annotations[term_annotation] = std::to_string(r.record.term);
  if (r.record.is_released)
    annotations[released_annotation] = std::to_string(r.record.term) + (r.record.has_horizon ? "+" : "");
  else
    annotations.erase(released_annotation);
  if (auto const& silent = r.record.silent_sessions)
    annotations[silent_annotation] = fmt::format("{} {}", r.record.term, fmt::join(*silent, " "));
  else
    annotations.erase(silent_annotation);
  auto& spec = object_in(lease, "spec");
  spec["holderIdentity"] = r.record.has_horizon ? released_with_horizon : r.record.holder;
  spec["leaseDurationSeconds"] = std::chrono::ceil<std::chrono::seconds>(r.record.duration).count();
  spec["renewTime"] = micro_time(unix_ms);
  if (r.acquires) {
    auto const transitions = creates ? 0 : std::min(count_in(spec, "leaseTransitions") + 1, int32_max);
    spec["acquireTime"] = micro_time(unix_ms);
    spec["leaseTransitions"] = transitions;
  }
  out.method = creates ? "POST" : "PUT";
  out.body = json::serialize(lease);
  return out;
}

raft::lease_answer kubernetes_lease::from_api(std::uint64_t id, raft::lease_verb verb,
                                              api_answer const& said) const {
  if (!said) return {.id = id, .problem = said.error().text};
  if (said->status == 404 &&
      verb != raft::lease_verb::create) // For a create it is the namespace that is missing.
    return {.id = id, .outcome = raft::lease_outcome::missing};
  if (said->status == 200 || said->status == 201) {
    auto record = record_of(said->body);
    if (record.version.empty()) return {.id = id, .problem = access_.server + " did not answer with a Lease"};
    return {.id = id, .outcome = raft::lease_outcome::found, .record = std::move(record)};
  }
  auto status = parse_object(said->body);
  auto message = string_in(status, "message");
  std::erase_if(message, [](char c) { return c < ' ' || c > '~'; });
  auto const* const advice =
      said->status == 403 ? "; the role needs get, create and update of leases in coordination.k8s.io" : "";
  return {.id = id,
          .outcome = said->status == 409 ? raft::lease_outcome::conflict : raft::lease_outcome::failed,
          .problem = fmt::format("{} answered {} for {}: {}{}", access_.server, said->status, full_name(),
                                 message.substr(0, server_message_max), advice),
          .retry_after = said->retry_after.value_or(base::duration())};
}

} // namespace remora::hosts
