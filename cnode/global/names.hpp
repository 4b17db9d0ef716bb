// The table of global names, and which names a process has. Lookups go by the bytes of the name as they stand
// in a message: no term is made for them. Names are listed in the order in which they came, and one goes in
// constant time, also when its process has a million of them.
//
// Names are in normal form here (etf/normal.hpp), and who asks may spell them otherwise: two VMs need not write the keys of a
// map in one order.
#pragma once

#include "base/keyed_hash.hpp"
#include "base/time.hpp"
#include "etf/normal.hpp"
#include "etf/term.hpp"
#include "global/policy.hpp"

#include <boost/unordered/unordered_flat_map.hpp>

#include <cstdint>
#include <list>
#include <memory>
#include <optional>
#include <string_view>
#include <utility>
#include <vector>

namespace remora::global {

struct term_hash {
  using is_transparent = void;
  std::size_t operator()(etf::view v) const { return base::keyed_hash(base::as_text(v.bytes())); }
  std::size_t operator()(etf::term const& t) const { return (*this)(*t); }
};
struct term_equal {
  using is_transparent = void;
  static etf::view seen(etf::view v) { return v; }
  static etf::view seen(etf::term const& t) { return *t; }
  bool operator()(auto const& a, auto const& b) const { return seen(a) == seen(b); }
};

struct entry {
  etf::term name;
  etf::pid pid;
  etf::term method;
  std::shared_ptr<policy const> own{}; // of a name registered here, where the method does not say all of it
  etf::atom registrar_node{};          // of an external name (register_ext), else empty
  std::uint64_t stamp = 0;             // From registrar::next_stamp() if another node registered it.
  base::time_point inserted_at{};
  bool is_written_here = false; // This node has registered it on its members.
};

// What became of a name.
struct name_change {
  etf::term name;
  std::optional<etf::pid> pid; // none: nobody has it any more
  friend bool operator==(name_change const&, name_change const&) = default;
};

std::uint64_t digest_of(etf::view name, etf::pid const& p); // The name is in normal form.

class names_table {
public:
  entry const* find(etf::view name) const {
    if (!etf::is_normal(name)) return find(*etf::normalised(name));
    auto const found = index_.find(base::as_text(name.bytes()));
    return found != index_.end() ? &*found->second : nullptr;
  }
  // Replaces what there was.
  void put(entry e);
  bool erase(etf::view name);
  // The names of a process, in the order in which it got them.
  std::vector<etf::term> of(etf::pid const& p) const;
  bool has_any(etf::pid const& p) const { return by_pid_.contains(p); }

  // From now on all changes are kept, for whoever takes them after each event.
  void keep_changes() { keeps_changes_ = true; }
  std::vector<name_change> take_changes() { return std::exchange(changes_, {}); }

  std::size_t size() const { return entries_.size(); }
  static std::size_t bytes_of(entry const& e) { return e.name.size() + e.method.size(); }
  std::size_t bytes() const { return bytes_; } // of all
  // The same for two tables with the same names for the same pids, whatever their order; on every node.
  std::uint64_t digest() const { return digest_; }
  auto begin() const { return entries_.begin(); }
  auto end() const { return entries_.end(); }

private:
  // Each knows the ones before and behind it of the same process.
  struct linked : entry {
    linked* previous = nullptr;
    linked* next = nullptr;
  };
  struct names_of {
    linked* first = nullptr;
    linked* last = nullptr;
  };
  void link(linked& e);
  void unlink(linked& e);
  void changed(etf::term const& name, std::optional<etf::pid> pid) {
    if (keeps_changes_) changes_.push_back({name, std::move(pid)});
  }

  std::list<linked> entries_;
  boost::unordered_flat_map<std::string_view, std::list<linked>::iterator, base::keyed>
      index_; // by their bytes
  boost::unordered_flat_map<etf::pid, names_of> by_pid_;
  std::size_t bytes_ = 0;
  std::uint64_t digest_ = 0; // the sum of its entries' digests
  bool keeps_changes_ = false;
  std::vector<name_change> changes_;
};

} // namespace remora::global
