// Why a node is not there: it has stopped in order, it has crashed, or it hangs. A lost connection looks the
// same for all three, so the cause comes from those who know it. A VM reports its own end, and a companion
// reports its own end and the condition of its VM.
//
// A report of an end takes effect only once the node is gone, so neither the order of the two matters, nor a
// report that turns out to be early. The causes are only shown, and no protocol acts on them.
#pragma once

#include "base/time.hpp"

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

namespace remora::swim {

enum class condition : std::uint8_t { running, stopped, crashed, hangs };
std::string_view name_of(condition c);
std::optional<condition> find_condition(std::string_view name);

struct absence {
  std::string node;
  condition cause = condition::running;
  bool is_vm = false;
  base::time_point since{};
  bool follows_vm = false; // It is a companion that has ended together with its VM.
};

class absences {
public:
  static constexpr std::size_t records_max = 4'096; // The one that has been gone for longest gives way.

  struct reported {
    std::string node;
    condition is;
    std::string by; // It is the node itself, its companion, or empty if another VM has passed it on.
  };
  struct reached {
    std::string node;
  };
  struct lost {
    std::string node;
    bool has_closed = false; // The other end has closed the connection.
  };
  struct not_registered { // Its host's epmd has answered that no such node runs.
    std::string node;
  };
  using event = std::variant<reported, reached, lost, not_registered>;

  struct ask_epmd { // The answer is not_registered, or nothing.
    std::string node;
  };
  // An absence is a new cause, or `running` for a VM that has resumed.
  using effect = std::variant<absence, ask_epmd>;

  std::vector<effect> handle(event const& e, base::time_point now);

  std::optional<absence> find(std::string_view node) const;
  std::vector<absence> all() const;                                        // They are sorted by name.
  std::optional<base::time_point> reached_at(std::string_view node) const; // It has none while it is gone.
  std::optional<base::time_point> lost_at(std::string_view node) const;    // It has none while it is there.
  condition last_report(std::string_view node) const;                      // It need not have taken effect.

private:
  struct record {
    condition reported = condition::running;
    condition shown = condition::running;
    base::time_point since{};
    base::time_point lost_at{};
    bool is_vm = true; // Only a remora node says of itself that it runs.
    bool has_closed = false;
    std::string partner{}; // A VM and its companion name each other.
  };
  using records = std::map<std::string, record, std::less<>>;

  void on(reported const& e);
  void on(reached const& e);
  void on(lost const& e);
  void on(not_registered const& e);
  records::iterator partner_of(records::iterator one);
  bool is_unexplained(records::iterator one);
  absence absence_of(records::value_type const& one) const;
  void report(records::iterator one, condition is);
  void show(records::iterator one);
  void forget_oldest();

  records records_;
  std::map<std::string, base::time_point, std::less<>> present_; // It has the time of each arrival.
  base::time_point now_{};
  std::vector<effect> effects_;
};

} // namespace remora::swim
