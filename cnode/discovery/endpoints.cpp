#include "discovery/endpoints.hpp"

#include "base/address.hpp"
#include "base/utf8.hpp"
#include "discovery/node_name.hpp"

#include <boost/json/monotonic_resource.hpp>
#include <boost/json/parse.hpp>
#include <boost/json/value.hpp>

#include <fmt/format.h>

#include <algorithm>
#include <functional>
#include <set>

namespace remora::discovery {

namespace {

namespace json = boost::json;

constexpr std::size_t depth_max = 32;    // the managed fields of a pod are about half as deep
constexpr std::size_t message_max = 200; // characters of the server's own words

std::string encoded(std::string_view text) {
  std::string out;
  for (char const c : text) {
    bool const plain = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') ||
                       c == '-' || c == '.' || c == '_' || c == '~';
    if (plain)
      out += c;
    else
      out += fmt::format("%{:02X}", static_cast<unsigned char>(c));
  }
  return out;
}

json::value const* member(json::value const& of, std::string_view name) {
  auto const* const object = of.if_object();
  return object != nullptr ? object->if_contains(name) : nullptr;
}

json::value const* member(json::value const& of, std::string_view outer, std::string_view inner) {
  auto const* const found = member(of, outer);
  return found != nullptr ? member(*found, inner) : nullptr;
}

std::string_view text_of(json::value const* v) {
  auto const* const text = v != nullptr ? v->if_string() : nullptr;
  return text != nullptr ? std::string_view(text->data(), text->size()) : std::string_view();
}

// An array that may be absent or null, which is how Go writes one without elements.
struct elements {
  json::array const* list = nullptr;
  bool wrong = false;
};
elements elements_of(json::value const& of, std::string_view name) {
  auto const* const v = member(of, name);
  if (v == nullptr || v->is_null()) return {};
  auto const* const list = v->if_array();
  return {list, list == nullptr};
}

constexpr std::string_view service_label = "kubernetes.io/service-name";
// The control plane lists a thousand addresses in Endpoints, and says here that there are more.
constexpr std::string_view cut_annotation = "endpoints.kubernetes.io/over-capacity";

bool is_true(json::value const* v, bool unknown) {
  auto const* const flag = v != nullptr ? v->if_bool() : nullptr;
  return flag != nullptr ? *flag : unknown;
}

class reader {
public:
  reader(kubernetes const& of, alike const& own, std::size_t nodes_max)
      : of_(of), own_(own), nodes_max_(nodes_max) {}

  endpoints read(json::value const& document) {
    auto const kind = text_of(member(document, "kind"));
    std::string_view const wanted = of_.pods ? "PodList" : of_.slices ? "EndpointSliceList" : "EndpointsList";
    if (kind == wanted)
      list(document);
    else if (kind == "Endpoints" && wanted == "EndpointsList")
      one(document);
    else
      wrong(cause::bad_answer, fmt::format("the API server's response is not a valid {}", wanted));
    if (of_.how == addressing::hostname) drop_nameless_duplicates();
    if (of_.slices || of_.pods) keep_one_family();
    for (auto const& p : places_) add(p);
    if (out_.trouble) out_.warning.reset();
    return std::move(out_);
  }

private:
  // One address of one pod, as every kind of document has it.
  struct place {
    std::string_view ip;
    std::string_view hostname;
    std::string_view service;
    bool is_wanted = true; // Otherwise it is not dialled, and stays if it is connected.

    bool is_v6() const { return ip.find(':') != std::string_view::npos; }
  };

  void wrong(cause why, std::string text) {
    if (!out_.trouble) out_.trouble = failed{why, std::move(text)};
  }

  void list(json::value const& document) {
    auto const items = elements_of(document, "items");
    if (items.wrong) return wrong(cause::bad_answer, "`items` of the API server's list is not an array");
    if (!text_of(member(document, "metadata", "continue")).empty())
      wrong(cause::bad_answer, "the API server sent only a part of its list");
    if (items.list == nullptr || items.list->empty()) {
      out_.warning = failed{cause::no_such_name, what_is_missing()};
      return;
    }
    for (auto const& item : *items.list) {
      if (of_.pods)
        pod(item);
      else if (of_.slices)
        slice(item);
      else
        one(item);
    }
  }

  std::string what_is_missing() const {
    auto const what = of_.pods              ? std::string("pod")
                      : of_.service.empty() ? std::string("Service")
                                            : "Service named " + of_.service;
    if (of_.selector.empty()) return fmt::format("the namespace {} has no {}", of_.ns, what);
    return fmt::format("in the namespace {}, the selector `{}` matches no {}", of_.ns, of_.selector, what);
  }

  // ---- Endpoints

  void one(json::value const& item) {
    auto const* const meta = member(item, "metadata");
    auto const service = meta != nullptr ? text_of(member(*meta, "name")) : std::string_view();
    auto const* const notes = meta != nullptr ? member(*meta, "annotations") : nullptr;
    if (notes != nullptr && text_of(member(*notes, cut_annotation)) == "truncated")
      wrong(cause::too_large,
            "the API server truncated a service's Endpoints at 1,000 addresses; use `slices` to list all");
    auto const subsets = elements_of(item, "subsets");
    if (subsets.wrong) return wrong(cause::bad_answer, "`subsets` of an Endpoints is not an array");
    if (subsets.list == nullptr) return;
    for (auto const& subset : *subsets.list) {
      addresses(subset, "addresses", service, true);
      addresses(subset, "notReadyAddresses", service, of_.not_ready);
    }
  }

  void addresses(json::value const& subset, std::string_view which, std::string_view service,
                 bool is_wanted) {
    auto const all = elements_of(subset, which);
    if (all.wrong) wrong(cause::bad_answer, fmt::format("`{}` of a subset is not an array", which));
    if (all.list == nullptr) return;
    for (auto const& a : *all.list)
      places_.push_back({text_of(member(a, "ip")), text_of(member(a, "hostname")), service, is_wanted});
  }

  // ---- EndpointSlices

  void slice(json::value const& item) {
    auto const* const meta = member(item, "metadata");
    auto const* const labels = meta != nullptr ? member(*meta, "labels") : nullptr;
    auto const service = labels != nullptr ? text_of(member(*labels, service_label)) : std::string_view();
    auto const all = elements_of(item, "endpoints");
    if (all.wrong) return wrong(cause::bad_answer, "`endpoints` of an EndpointSlice is not an array");
    if (all.list == nullptr) return;
    for (auto const& each : *all.list) {
      auto const where = elements_of(each, "addresses"); // several stand for the same pod
      bool const has_ip = where.list != nullptr && !where.list->empty();
      auto const* const conditions = member(each, "conditions");
      auto const says = [&](std::string_view what, bool unknown) {
        return is_true(conditions != nullptr ? member(*conditions, what) : nullptr, unknown);
      };
      bool const wanted = !says("terminating", false) && (of_.not_ready || says("ready", true));
      places_.push_back({has_ip ? text_of(&where.list->front()) : std::string_view(),
                         text_of(member(each, "hostname")), service, wanted});
    }
  }

  // ---- pods

  void pod(json::value const& item) {
    auto const* const status = member(item, "status");
    if (status == nullptr) return wrong(cause::bad_answer, "a pod has no `status`");
    auto const phase = text_of(member(*status, "phase"));
    if (phase == "Succeeded" || phase == "Failed") return; // Its address may belong to another pod by now.
    auto const service = text_of(member(item, "spec", "subdomain"));
    if (!of_.service.empty() && service != of_.service) return;
    auto const conditions = elements_of(*status, "conditions");
    auto const ips = elements_of(*status, "podIPs");
    if (conditions.wrong || ips.wrong)
      return wrong(cause::bad_answer, "`conditions` or `podIPs` of a pod is not an array");
    if (ips.list == nullptr) return; // It has no address yet.
    bool const is_ready =
        conditions.list != nullptr && std::ranges::any_of(*conditions.list, [](json::value const& c) {
          return text_of(member(c, "type")) == "Ready" && text_of(member(c, "status")) == "True";
        });
    bool const is_terminating = !text_of(member(item, "metadata", "deletionTimestamp")).empty();
    auto const hostname = service.empty() ? std::string_view() : text_of(member(item, "spec", "hostname"));
    for (auto const& ip : *ips.list)
      places_.push_back(
          {text_of(member(ip, "ip")), hostname, service, !is_terminating && (is_ready || of_.not_ready)});
  }

  // ---- names

  // A pod has a host name only in the Service that is its subdomain. Other Services list it too, which is no fault.
  void drop_nameless_duplicates() {
    std::set<std::string_view> named_ips;
    std::set<std::string_view> naming_services;
    for (auto const& p : places_) {
      if (p.hostname.empty()) continue;
      named_ips.insert(p.ip);
      naming_services.insert(p.service);
    }
    if (named_ips.empty()) return;
    std::erase_if(places_, [&](place const& p) {
      return p.hostname.empty() && (named_ips.contains(p.ip) || !naming_services.contains(p.service));
    });
  }

  // A dual-stack pod is listed once for each family, but its node has one name. This node's family counts if it is there.
  void keep_one_family() {
    auto const is_own = [&](place const& p) { return p.is_v6() == own_.is_v6; };
    if (std::ranges::any_of(places_, is_own)) std::erase_if(places_, std::not_fn(is_own));
  }

  void add(place const& a) {
    if (out_.nodes.size() + out_.not_ready.size() >= nodes_max_)
      return wrong(cause::too_large, fmt::format("the API server lists more than {} addresses", nodes_max_));
    if (!a.is_wanted && of_.how == addressing::hostname && a.hostname.empty()) return;
    auto& to = a.is_wanted ? out_.nodes : out_.not_ready;
    auto const host = host_of(a);
    if (!host) return;
    if (auto name = make_node_name(own_.basename, with_own_ending(*host, own_.host)))
      to.push_back(std::move(*name));
    else
      wrong(cause::bad_answer, "an address in the API server's response does not form a valid node name");
  }

  std::optional<std::string> host_of(place const& a) {
    if (of_.how == addressing::hostname) {
      if (a.hostname.empty() || a.service.empty()) {
        wrong(cause::bad_answer,
              "an address has no hostname: addressing `hostname` needs a StatefulSet with a "
              "headless service, others need `ip` or `pod`");
        return std::nullopt;
      }
      return fmt::format("{}.{}.{}.svc.{}", a.hostname, a.service, of_.ns, of_.domain);
    }
    auto const ip = base::read_address(a.ip);
    if (!ip) {
      wrong(cause::bad_answer, "an address of the API server's document has no readable `ip`");
      return std::nullopt;
    }
    auto text = base::write_address(*ip);
    if (of_.how == addressing::ip) return text;
    std::replace_if(
        text.begin(), text.end(), [](char c) { return c == '.' || c == ':'; }, '-');
    return fmt::format("{}.{}.pod.{}", text, of_.ns, of_.domain);
  }

  kubernetes const& of_;
  alike const& own_;
  std::size_t nodes_max_;
  std::vector<place> places_;
  endpoints out_;
};

json::value parsed(std::string_view body, json::monotonic_resource& memory,
                   boost::system::error_code& error) {
  json::parse_options how;
  how.max_depth = depth_max;
  return json::parse(json::string_view(body.data(), body.size()), error, &memory, how);
}

// A Status says in words what it does not like, and names neither token nor key.
std::string message_of(std::string_view body) {
  json::monotonic_resource memory;
  boost::system::error_code error;
  auto const status = parsed(body, memory, error);
  if (error) return {};
  auto const message = text_of(member(status, "message")).substr(0, message_max);
  if (message.empty()) return {};
  auto out = ": " + base::to_valid_utf8(message); // it may be cut within a character
  std::replace_if(
      out.begin(), out.end(), [](char c) { return static_cast<unsigned char>(c) < ' '; }, ' ');
  return out;
}

failed refusal(kubernetes const& of, document const& from) {
  auto const said = [&](cause why, std::string_view what) {
    return failed{why,
                  fmt::format("the API server answered {}{}{}", from.status, message_of(from.body), what),
                  from.retry_after};
  };
  switch (from.status) {
  case 401: return said(cause::unauthorized, "; is the token file that of this cluster, and not expired?");
  case 403:
    if (of.pods)
      return said(cause::forbidden, "; the service account's role needs `list` and `watch` of pods");
    return said(cause::forbidden,
                of.slices ? "; the service account's role needs `list` and `watch` of endpointslices "
                            "in the group discovery.k8s.io"
                          : "; the service account's role needs `get` and `list` of endpoints");
  case 404:
    return said(cause::no_such_name, of.slices && !of.pods ? "; it has no EndpointSlices"
                                                           : "; are namespace and service written right?");
  case 429: return said(cause::server_error, "");
  default: return said(from.status >= 500 ? cause::server_error : cause::bad_answer, "");
  }
}

} // namespace

std::string endpoints_target(kubernetes const& of) {
  if (of.pods) // Finished pods pile up, and would count towards the size limit of the document.
    return fmt::format("/api/v1/namespaces/{}/pods?labelSelector={}&fieldSelector={}", encoded(of.ns),
                       encoded(of.selector), encoded("status.phase!=Failed,status.phase!=Succeeded"));
  if (of.slices) {
    auto labels = of.service.empty() ? std::string() : fmt::format("{}={}", service_label, of.service);
    if (!of.selector.empty()) labels += (labels.empty() ? "" : ",") + of.selector;
    return fmt::format("/apis/discovery.k8s.io/v1/namespaces/{}/endpointslices{}{}", encoded(of.ns),
                       labels.empty() ? "" : "?labelSelector=", encoded(labels));
  }
  auto out = fmt::format("/api/v1/namespaces/{}/endpoints", encoded(of.ns));
  if (of.selector.empty()) return of.service.empty() ? out : out + "/" + encoded(of.service);
  out += "?labelSelector=" + encoded(of.selector);
  if (!of.service.empty()) out += "&fieldSelector=" + encoded("metadata.name=" + of.service);
  return out;
}

std::string changes_target(kubernetes const& of) {
  auto const list = endpoints_target(of);
  return list + (list.find('?') == std::string::npos ? "?" : "&") + "watch=1";
}

endpoints read_endpoints(kubernetes const& of, alike const& own, document const& said,
                         std::size_t nodes_max) {
  if (said.status != 200) return {.trouble = refusal(of, said)};
  json::monotonic_resource memory;
  boost::system::error_code error;
  auto const value = parsed(said.body, memory, error);
  if (error)
    return {.trouble = failed{cause::bad_answer,
                              fmt::format("the API server's response of {} bytes is truncated or not JSON",
                                          said.body.size())}};
  return reader(of, own, nodes_max).read(value);
}

} // namespace remora::discovery
