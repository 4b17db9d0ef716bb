// Calls that many processes make to one VM go there together. Where that VM has the Erlang package, its process
// remora_runner takes a list of calls, runs each in a process of its own as erpc does, and returns what has ended, as much
// as is ready in one message:
//
//   {calls, Leader, [{Id, Module, Function, Arguments}]}     [{Id, Reason}], several times; Leader is the group leader
//                                                            of what runs, Reason what erpc:execute_call/4 ends with
//
// Whether a node has one is found out by its first call, which goes the ordinary way, as all calls to others do.
#pragma once

#include "hosts/host.hpp"

#include <boost/unordered/unordered_flat_map.hpp>

#include <chrono>
#include <functional>
#include <map>
#include <set>
#include <utility>

namespace remora::door {

class runners final : public hosts::host {
public:
  static constexpr std::size_t calls_max = 65'536; // under way at once; what is more goes the ordinary way
  static constexpr std::size_t bytes_full = 256U << 10U;      // of calls that wait for the end of the step
  static constexpr auto ask_again = std::chrono::seconds(10); // a node that had none

  explicit runners(node::core& node);

  struct call {
    etf::atom node;
    etf::atom module;
    etf::atom function;
    etf::term arguments; // a proper list
    etf::pid leader;
    base::duration timeout;
  };
  using done = std::function<void(node::call_result const&)>; // as node::self::rpc ends
  // False: this call has to go the ordinary way.
  bool run(call const& what, done told);

private:
  enum class known : std::uint8_t { asked, there, absent };
  struct batch {
    etf::builder calls{};
    std::size_t count = 0;
  };
  struct vm {
    known is = known::asked;
    base::time_point since;
    std::optional<etf::reference> monitor{};
    std::map<etf::pid, batch> unsent{}; // A message has one group leader for all its calls.
  };
  struct open_call {
    etf::atom node;
    base::time_point began;
    base::time_point deadline;
    done told;
  };

  void hear(etf::term const& message) override;
  std::optional<base::time_point> next_deadline() const override;
  void tick() override;

  void ask(etf::atom const& node);
  void send(etf::atom const& node, etf::pid const& leader, batch const& together);
  void send_all(etf::atom const& node, vm& to);
  void answered(etf::view calls);
  void lost(etf::view reference, etf::view reason);
  void end_calls(etf::atom const& node, etf::view reason);
  void finish(std::uint64_t id, node::call_result const& how);

  std::map<etf::atom, vm> vms_; // connected nodes that something was called on
  std::uint64_t last_ = 0;
  boost::unordered_flat_map<std::uint64_t, open_call> open_;
  std::set<std::pair<base::time_point, std::uint64_t>> deadlines_;
};

} // namespace remora::door
