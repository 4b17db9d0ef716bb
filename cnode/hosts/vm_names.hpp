// The global names of a hidden companion. It is no member of `global`, so it keeps a copy of its VM's table, and has the VM
// carry out its requests (erl/src/global/remora_global_writer.erl).
#pragma once

#include "global/effects.hpp"
#include "global/names.hpp"
#include "hosts/core_host.hpp"
#include "hosts/gateway.hpp"

#include <boost/unordered/unordered_flat_set.hpp>

#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <set>

namespace remora::hosts {

class vm_names {
public:
  using on_change = std::function<void(etf::view name, etf::pid const* pid)>;
  using on_answer = std::function<void(std::uint64_t id, global::outcome const&)>;

  vm_names(hosts::gateway way, std::size_t requests_max, on_change changed, on_answer answered);

  void ask(global::request const& r);
  void hear(gateway::change const& c);

  // What the gateway reports. After an attach it reports every name, and then that the copy is complete.
  void put(etf::view name, std::optional<etf::pid> const& pid);
  void answer(std::uint64_t id, global::outcome const& o);
  void complete();

  hosts::gateway const& way() const { return way_; }
  global::names_table const& table() const { return table_; }
  bool is_complete() const { return is_complete_; }

private:
  hosts::gateway way_;
  std::size_t requests_max_;
  on_change changed_;
  on_answer answered_;
  global::names_table table_;
  // These are from before the last attach, and have not been reported again.
  boost::unordered_flat_set<etf::term, global::term_hash, global::term_equal> stale_;
  std::set<std::uint64_t> pending_;
  bool is_complete_ = false;
};

} // namespace remora::hosts
