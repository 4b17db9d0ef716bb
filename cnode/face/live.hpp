// What the page hears while it is open: the report of this node and the views of the others each second, and each event as it
// happens, in the form of Server-Sent Events. All viewers share one text. A viewer is only a place in the chronicle: who reads
// slowly misses states, and costs nothing.
#pragma once

#include "face/subject.hpp"

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace remora::face {

class live {
public:
  static constexpr std::size_t viewers_max = 20;
  static constexpr std::size_t events_bytes = 64U << 10U; // told at once
  static constexpr base::duration state_each = std::chrono::seconds(1);
  static constexpr base::duration look_each = std::chrono::milliseconds(80);   // for all viewers together
  static constexpr base::duration state_soon = std::chrono::milliseconds(100); // after an event
  static constexpr base::duration views_each = std::chrono::seconds(2);

  explicit live(subject const& s) : all_(std::make_shared<shared>(s)) {}

  // What there is to say to a new viewer, whenever it is asked; it is one until this is destroyed. `last_id` is the id of
  // the last message that it had from here before. None: viewers_max look already.
  std::optional<std::function<std::string()>> open(std::string_view last_id = {});

private:
  struct shared {
    explicit shared(subject const& s) : of(s), id_prefix(std::to_string(s.system.unix_ms()) + "-") {}
    subject of;
    std::string id_prefix; // It names this run of the node, because each run numbers its events from 1.
    std::size_t viewers = 0;
    std::uint64_t states = 0; // built so far
    std::string state{};
    base::time_point looked{};
    base::time_point built{};
    std::uint64_t built_at_event = 0;
    etf::term views{}; // who sees whom
    bool asking = false;
    base::time_point asked{};
    std::vector<std::string> asked_peers{};
    etf::term services{};
    bool asks_services = false;
  };
  struct viewer;
  static void build(std::shared_ptr<shared> const& all);
  static void ask_views(std::shared_ptr<shared> const& all);
  static void refresh_services(std::shared_ptr<shared> const& all);

  std::shared_ptr<shared> all_;
};

} // namespace remora::face
