// Sources: where nodes are listed. A new kind is a struct here, what there is to say of it in sources.cpp, and what
// is asked for it and how the answer is read in lookup.cpp.
#pragma once

#include "base/setting.hpp"
#include "base/wrong_option.hpp"

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

namespace remora::discovery {

struct limits;

// An empty basename is that of this node: what stands before the @ of its name.

struct node_list { // these
  std::vector<std::string> nodes;
  friend bool operator==(node_list const&, node_list const&) = default;
};
struct epmd_hosts { // all that these hosts' epmds list; an empty host is this node's own
  std::vector<std::string> hosts;
  friend bool operator==(epmd_hosts const&, epmd_hosts const&) = default;
};
struct dns_name { // A and AAAA: basename@address
  std::string basename;
  std::string hostname;
  friend bool operator==(dns_name const&, dns_name const&) = default;
};
struct dns_service { // SRV: basename@target; priority, weight and port do not matter
  std::string basename;
  std::string service;
  friend bool operator==(dns_service const&, dns_service const&) = default;
};
enum class addressing : std::uint8_t { ip, pod, hostname };
std::string_view name_of(addressing a);
struct kubernetes { // the endpoints that the API server lists as ready
  std::string basename;
  std::string ns;
  std::string selector{}; // of labels, as kubectl's -l takes it
  std::string service{};  // of this one only
  addressing how = addressing::ip;
  std::string domain = "cluster.local";
  std::string server{};     // https://host[:port]
  std::string token_file{}; // read anew for each question: the token changes
  std::string ca_file{};
  bool not_ready = false; // those that are not ready are listed as the others are
  bool slices = true;     // EndpointSlices are listed and watched, if the role allows it
  bool pods = false;      // pods are listed and watched, and no Service is consulted
  friend bool operator==(kubernetes const&, kubernetes const&) = default;
};
struct kubernetes_dns { // A and AAAA of a headless service: basename@address
  std::string basename;
  std::string ns;
  std::string service;
  std::string domain = "cluster.local";
  friend bool operator==(kubernetes_dns const&, kubernetes_dns const&) = default;
};
struct multicast { // nodes that send their names to a group, signed with the secret
  std::string group;
  std::uint16_t port = 0;
  std::string secret{};     // never printed
  std::string interface {}; // a name or an address; empty: the system's choice
  std::uint8_t ttl = 1;
  friend bool operator==(multicast const&, multicast const&) = default;
};
struct hosts_file { // .hosts.erlang: each host's epmd is asked
  std::string path;
  friend bool operator==(hosts_file const&, hosts_file const&) = default;
};
struct node_file { // a node a line; watched, a change is taken at once
  std::string path;
  friend bool operator==(node_file const&, node_file const&) = default;
};
struct custom { // a function of the app
  friend bool operator==(custom const&, custom const&) = default;
};
using source = std::variant<node_list, epmd_hosts, dns_name, dns_service, kubernetes, kubernetes_dns,
                            multicast, hosts_file, node_file, custom>;

// Whether others than this machine and its owner decide what it lists: DNS, multicast, the epmd of another
// host.
bool lists_for_others(source const& s, std::string_view own_node);
// Whether its complete answer has only those that are to be sent traffic: the DNS of Kubernetes leaves out a pod that is
// not ready, and does not say so. Who is connected is not missing there.
bool leaves_out_unready(source const& s);
// A fixed list may hold only seeds, and a multicast group forgets the other side of a partition.
bool lists_all_nodes(source const& s);
std::string_view tag_of(source const& s); // Its kind, as the Erlang API spells it.
std::string describe(source const& s); // short, for people: `dns app@nodes.example.org`
std::vector<base::setting> settings_of(source& s);
std::optional<base::wrong_option> find_wrong(source const& s, limits const& limit);

// What users call them: --discover NAME:FORM, type = "NAME" in a TOML file, {name, Map} from the application.
struct source_kind {
  std::string_view name;
  std::string_view form;                       // of the short word behind the name; empty: there is none
  source (*read)(std::string_view short_word); // empty: nothing is set yet
};
std::span<source_kind const> source_kinds();
source_kind const* find_source_kind(std::string_view name); // nullptr: there is none

} // namespace remora::discovery
