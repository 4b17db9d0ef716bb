// Discovery for native code and for the application beside us: one process that hosts the core
// (discovery/core) and carries out what it decides. It starts with the first that asks for it.
//
//   service.discovery().begin({.core = {.sources = {discovery::epmd_hosts{{"10.0.0.1"}}}}});
//   service.discovery().refresh([](discovery::result const&) { std::puts("a round has ended"); });
//
// Links of this node are made here: an attempt is a process that reaches the peer. Links of the application's
// VM are made by its front, a process over there that has called configure() and is told what to do; while
// there is none, that side rests. Look-ups are made by whoever has set_outside(): its answers come back
// through answered(), changed() and packet(), from outside of any process of the node.
//
// A run_once() has a core of its own, which ends with its first round.
#pragma once

#include "base/result.hpp"
#include "discovery/core.hpp"
#include "hosts/names.hpp"
#include "node/core.hpp"

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <variant>
#include <vector>

namespace remora::hosts {

struct discovery_settings {
  discovery::options core{};
  std::vector<std::string> dns_servers{}; // IP[:PORT]; empty: the system's
};
std::vector<base::setting> settings_of(discovery_settings& s);

// What carries out the questions of discovery. The ids are this node's, and never used twice.
struct discovery_outside {
  std::function<void(discovery::question_id, discovery::question const&,
                     std::vector<std::string> const& dns_servers)>
      ask;
  std::function<void(discovery::question_id)> forget;
  std::function<void(discovery::question_id group, std::string const& bytes)> send;
  std::function<void(discovery::options&)> fill_in; // what stands in the environment
  std::function<std::int64_t()> unix_ms;            // the wall clock
  std::function<std::optional<discovery::wrong_option>(discovery_settings const&)>
      find_wrong;                         // beyond the core's
  std::function<std::uint64_t()> boot_id; // another for each core: drawn by the operating system
  std::function<bool(std::string const& node_or_host)> is_silent{};
};

class discoverer {
public:
  // What the front is told: news, what it is to do, and what it is asked (`list`: the id of listed()).
  struct list {
    discovery::question_id id;
  };
  using for_front = std::variant<discovery::news, discovery::connect, discovery::disconnect, list>;
  using words = std::function<etf::term(etf::reference const& front, for_front const& what)>;

  static constexpr std::size_t once_max = 16;           // run_once() under way
  static constexpr std::size_t app_links_max = 100'000; // that a front can report; further ones are not kept
  using done = std::function<void(discovery::result const&)>;
  using wrong = discovery::wrong_option;

  explicit discoverer(node::core& node);
  void set_names(names n); // they hear before a link is ended on purpose
  void set_gateway(gateway const& way);
  void set_outside(discovery_outside outside);

  // The settings of the program itself, from now on; they stay whatever the application does. Without a
  // source they only wait for it.
  std::optional<wrong> begin(discovery_settings s);
  // The application's: added to the program's own sources. The front is sent what `say` makes of what it is told
  // until it ends or another takes its place; with it its sources go, links stay.
  base::result<etf::reference, wrong> configure(etf::pid const& front, discovery_settings s, words say);
  discovery_settings const& own() const; // what configure() is to begin with

  // Each is answered once. Without settings: false, and no answer.
  bool refresh(done told);
  bool pause(done told);
  bool resume(done told);
  bool shutdown(done told); // for good; a later begin() or configure() starts anew
  // A round of its own. What it returns ends it early, without an answer.
  base::result<std::function<void()>, wrong> run_once(discovery_settings s, done told);

  bool configured() const;
  discovery::status status() const;
  discovery::roster roster() const;
  std::vector<discovery::awaited_answer> awaited() const; // It leaves out the hosts that are silent.
  bool has_tried_all() const; // The first round is over, or waits only for silent hosts.
  // Every piece of news, of run_once() too. Several observers may.
  void observe(std::function<void(discovery::news const&)> told);
  // That this node does not reach it was news (connect_failed); and for that reason not for the first time.
  bool tells_of(std::string_view node) const;
  bool repeats(std::string_view node) const;

  // What membership hears: it has left in order, and is not dialled for a while; or it lives.
  void node_left(std::string const& node);
  void node_back(std::string const& node);

  // From the front. False: of another than the present one.
  bool link_up(etf::reference const& front, std::string node);
  bool link_down(etf::reference const& front, std::string node, std::string reason);
  bool link_failed(etf::reference const& front, std::string node, std::string reason);
  bool disconnected(etf::reference const& front, std::string node, std::optional<std::string> failure);
  bool listed(etf::reference const& front, std::uint64_t id, discovery::answer answer);

  // From outside.
  void answered(discovery::question_id id, discovery::answer answer);
  void changed(discovery::question_id id);
  void packet(discovery::question_id id, std::string bytes, std::string from);

private:
  struct shared;
  struct run;
  std::shared_ptr<shared> all_;
};

} // namespace remora::hosts
