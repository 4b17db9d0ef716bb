// The metrics of a node, each declared once: name, type, unit, labels, what it means, and where it is read. The text for
// Prometheus, `remora settings --metrics` and the table in cnode/doc/metrics.md come from this list.
//
// Labels are few and bounded: peers as peer_labels.hpp says, scopes by scopes_max, reasons by reasons_max; never names,
// groups or processes, except the one oldest job of a pool.
#pragma once

#include "face/exposition.hpp"
#include "face/peer_labels.hpp"
#include "face/subject.hpp"

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace remora::face {

class metrics {
public:
  static constexpr std::size_t reasons_max = 32; // of lost connections
  static constexpr std::size_t scopes_max = 50;  // further ones are `other` together

  // At this limit the node forgets its earlier peers, so it misses one reconnection of each.
  static constexpr std::size_t peers_remembered_max = 4'096;

  explicit metrics(subject s);                                    // listens to the node from now on
  void looped_late(base::duration by) { loop_delay_.add(by); }    // a timer of the program's loop
  std::string write(exposition::form f, etf::view services = {}); // These are the VM's (services.hpp).

private:
  struct counted { // what nobody else counts
    std::map<std::string, std::uint64_t> losses{};
    std::uint64_t elections = 0;
    std::uint64_t reconnections = 0;
    std::map<std::string, std::uint32_t> creations{}; // Each peer had this one when it last connected.

    void connected(std::string const& peer, std::uint32_t creation);
  };

  subject subject_;
  peer_labels peers_;
  base::histogram loop_delay_;
  std::optional<double> start_time_; // It is computed once, because any change reads as a restart.
  std::shared_ptr<counted> counted_;
};

// As a table of a document.
struct described {
  std::string name; // as Prometheus has it
  std::string_view type;
  std::string_view labels;
  std::string_view help;
};
std::vector<described> all_metrics();
std::string metrics_table(); // the same in Markdown

} // namespace remora::face
