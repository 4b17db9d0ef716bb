#include "etf/normal.hpp"

#include "base/check.hpp"
#include "base/keyed_hash.hpp"
#include "base/work.hpp"
#include "etf/tags.hpp"

#include <algorithm>
#include <bit>
#include <cstring>
#include <optional>
#include <utility>

namespace remora::etf {

using base::load_be;

namespace {

constexpr std::uint64_t string_max = 65'535; // 107 has two bytes of length
constexpr std::uint32_t none_noted = UINT32_MAX;

bool has_parts(view v) {
  auto const what = v.what();
  return what == kind::list || what == kind::map || what == kind::tuple;
}

// Keys without a list or a map in them have only one spelling, so a hash table of their bytes finds equal ones.
class plain_keys {
public:
  explicit plain_keys(base::bytes_view canonical) : in_(canonical) {}
  plain_keys(plain_keys const&) = delete;
  plain_keys& operator=(plain_keys const&) = delete;
  ~plain_keys() { base::work::add(steps_); }

  // It returns nothing at the first key that is not plain.
  std::optional<bool> has_equal() {
    for (skip_to_map(1); !maps_.empty();) {
      auto& map = maps_.back();
      if (map.pairs_left == 0) {
        auto const closed = map;
        maps_.pop_back();
        tables_.truncate(closed.table);
        skip_to_map(closed.terms_after);
        continue;
      }
      --map.pairs_left;
      auto const key = at_;
      if (!skip_key()) return std::nullopt;
      if (!insert(map, key)) return true;
      skip_to_map(1);
    }
    return false;
  }

private:
  using place = std::uint32_t; // It is where a key begins, which is never 0.
  static constexpr std::size_t unhashed_pairs_max = 4;

  struct open_map {
    std::size_t pairs_left;
    std::size_t terms_after; // Up to the next key of the outer map.
    std::size_t table;       // Where its table begins.
    std::size_t places;      // It is a power of two.
  };

  term_head next_head() {
    auto const head = head_of(in_.data() + at_);
    at_ += head.size;
    ++steps_;
    return head;
  }

  // Passes so many terms, but stops within a map of several pairs, which it opens.
  void skip_to_map(std::size_t terms) {
    while (terms > 0) {
      bool const is_map = in_[at_] == tag::map;
      auto const parts = next_head().parts;
      if (is_map && parts > 2) return open(parts / 2, terms - 1);
      terms += parts - 1;
    }
  }

  void open(std::size_t pairs, std::size_t terms_after) {
    auto const places = std::bit_ceil(2 * pairs);
    maps_.push_back(
        {.pairs_left = pairs, .terms_after = terms_after, .table = tables_.size(), .places = places});
    std::memset(tables_.room(places * sizeof(place)), 0, places * sizeof(place));
    tables_.commit(places * sizeof(place));
  }

  bool skip_key() {
    for (std::size_t terms = 1; terms > 0; terms += next_head().parts - 1)
      if (in_[at_] == tag::list || in_[at_] == tag::map) return false;
    return true;
  }

  // The key ends here. No term is the beginning of another, so its own length is enough for a comparison.
  bool insert(open_map const& map, std::size_t begin) {
    auto const key = in_.subspan(begin, at_ - begin);
    for (auto index = map.places > 2 * unhashed_pairs_max ? scattered(key) : 0;; ++index) {
      auto* const slot = tables_.data() + map.table + (index & (map.places - 1)) * sizeof(place);
      auto const other = load_be<place>(slot);
      steps_ += 1 + key.size() / base::work_bytes;
      if (other == 0) {
        base::store_be(slot, static_cast<place>(begin));
        return true;
      }
      if (std::memcmp(in_.data() + other, key.data(), key.size()) == 0) return false;
    }
  }

  // The keyed hash is linear, so consecutive keys could fill long runs of places.
  static std::size_t scattered(base::bytes_view key) {
    auto const hash = base::keyed_hash(base::as_text(key));
    return static_cast<std::size_t>((hash ^ hash >> 29U) * 0x9e3779b97f4a7c15U >> 32U);
  }

  base::bytes_view in_;
  std::size_t at_ = 0;
  std::size_t steps_ = 0;
  boost::container::small_vector<open_map, 8> maps_;
  base::buffer tables_; // Those of all open maps.
};

} // namespace

// The bytes of a term in normal form, from the front, as many at a time as lie together.
class normal_form::pieces {
public:
  pieces(normal_form const& of, std::uint32_t at, std::uint32_t note) : of_(of), at_(at), note_(note) {
    levels_.push_back({.left = 1});
  }

  // Valid until the next call; empty at the end.
  base::bytes_view next() {
    for (;;) {
      if (!rest_.empty()) return character();
      auto& top = levels_.back();
      if (top.left == 0) {
        if (top.map != nullptr) leave_map(*top.map);
        levels_.pop_back();
        if (levels_.empty()) return {};
        continue;
      }
      if (top.map != nullptr && top.left % 2 == 0) to_key(top);
      --top.left;
      bool const in_string = top.how == note::what::string;
      bool const is_tail = top.left == 0 && top.how != note::what::nothing && top.map == nullptr;
      if (is_tail && continues(top)) continue;
      if (in_string) { // an element of one byte
        auto const piece = of_.in_.subspan(at_ + 1, 1);
        at_ += 2;
        return piece;
      }
      return head();
    }
  }

private:
  struct level {
    std::uint64_t left = 0;
    note::what how = note::what::nothing; // of a list that is spelled another way
    note const* map = nullptr;            // one whose keys are out of order
    std::uint64_t taken = 0;              // of its keys
  };

  void leave_map(note const& map) {
    at_ = map.end;
    note_ = map.next;
  }
  void to_key(level& map) {
    auto const& k = of_.order_[map.map->first + map.taken++];
    at_ = k.at;
    note_ = k.note;
  }

  // The tail of a list that is spelled another way: true when nothing of it is a term of its own.
  bool continues(level& list) {
    auto const* const at = of_.in_.data() + at_;
    if (at[0] == tag::list) {
      list.left = std::uint64_t{load_be<std::uint32_t>(at + 1)} + 1;
      at_ += 5;
      return true;
    }
    if (at[0] == tag::string) { // its characters, and then [] unless it is all characters
      rest_ = of_.in_.subspan(at_ + 3, load_be<std::uint16_t>(at + 1));
      at_ += static_cast<std::uint32_t>(3 + rest_.size());
      rest_in_string_ = list.how == note::what::string;
      ends_ = !rest_in_string_;
      return true;
    }
    if (at[0] != tag::nil || list.how != note::what::string) return false;
    ++at_;
    return true;
  }

  base::bytes_view character() {
    if (rest_in_string_) return std::exchange(rest_, {});
    if (ends_ && rest_.size() == 1) {
      made_ = {tag::small_integer, rest_[0], tag::nil};
      rest_ = {};
      return base::bytes_view(made_).first(3);
    }
    made_ = {tag::small_integer, rest_[0]};
    rest_ = rest_.subspan(1);
    return base::bytes_view(made_).first(2);
  }

  base::bytes_view head() {
    auto const head = head_of(of_.in_.data() + at_);
    bool const noted = note_ < of_.notes_.size() && of_.notes_[note_].at == at_;
    auto const& n = noted ? of_.notes_[note_++] : nothing_;
    auto const plain = of_.in_.subspan(at_, head.size);
    at_ += static_cast<std::uint32_t>(head.size);
    if (n.how == note::what::nothing || n.how == note::what::sorted_map) {
      if (head.parts > 0)
        levels_.push_back({.left = head.parts, .map = n.how == note::what::sorted_map ? &n : nullptr});
      return plain;
    }
    levels_.push_back({.left = head.parts, .how = n.how});
    bool const string = n.how == note::what::string;
    made_[0] = string ? tag::string : tag::list;
    if (string)
      base::store_be(made_.data() + 1, static_cast<std::uint16_t>(n.count));
    else
      base::store_be(made_.data() + 1, static_cast<std::uint32_t>(n.count));
    return base::bytes_view(made_).first(string ? 3 : 5);
  }

  static constexpr note nothing_{};

  normal_form const& of_;
  std::uint32_t at_;
  std::uint32_t note_;
  boost::container::small_vector<level, 16> levels_;
  base::bytes_view rest_;       // characters that are written one by one
  bool rest_in_string_ = false; // .. or as they lie
  bool ends_ = false;           // .. and then []
  std::array<std::uint8_t, 8> made_{};
};

normal_form::normal_form(base::bytes_view canonical, purpose why)
    : in_(canonical), all_(why == purpose::all) {
  base::check(canonical.size() < none_noted, "normal_form: a term has at most 2^31 bytes");
  std::size_t steps = 1;
  frames_.push_back({.left = 1, .note = none_noted});
  for (;; ++steps) {
    auto& top = frames_.back();
    if (top.of == frame::what::map && top.left % 2 == 1) end_key(top);
    if (top.left > 0) {
      step();
      continue;
    }
    if (frames_.size() == 1) break;
    close();
  }
  normal_ = frames_.back().normal;
  base::work::add(steps);
}

// The next head.
void normal_form::step() {
  auto& top = frames_.back();
  if (top.of == frame::what::map && top.left % 2 == 0) begin_key(top);
  --top.left;
  auto const at = at_;
  bool const in_list = top.of == frame::what::list;
  if (in_list && top.left == 0 && continues_list(top, at)) return;
  if (in_list && in_[at] != tag::small_integer) top.bytes = false;
  auto const head = head_of(in_.data() + at);
  at_ += head.size;
  if (head.parts == 0) return;
  switch (in_[at]) {
  case tag::list: return open(at, frame::what::list, head, head.parts - 1);
  case tag::map:
    return open(at, head.parts > 2 ? frame::what::map : frame::what::other, head, head.parts / 2);
  default: return open(at, frame::what::other, head, 0);
  }
}

// The tail of a list: true when there is no term of its own in it.
bool normal_form::continues_list(frame& list, std::size_t at) {
  switch (in_[at]) {
  case tag::nil: list.proper = true; break;
  case tag::list:
    list.left = std::uint64_t{load_be<std::uint32_t>(in_.data() + at + 1)} + 1;
    list.count += list.left - 1;
    list.joined = true;
    at_ = at + 5;
    return true;
  case tag::string:
    list.count += load_be<std::uint16_t>(in_.data() + at + 1);
    list.joined = true;
    list.proper = true;
    break;
  default: list.bytes = false; return false;
  }
  at_ = at + head_of(in_.data() + at).size;
  return true;
}

void normal_form::open(std::size_t at, frame::what of, term_head const& head, std::uint64_t count) {
  std::uint32_t own = none_noted;
  if (of != frame::what::other && noting()) {
    own = static_cast<std::uint32_t>(notes_.size());
    notes_.push_back({.at = static_cast<std::uint32_t>(at)});
  }
  frames_.push_back({.left = head.parts, .of = of, .count = count, .note = own});
}

void normal_form::begin_key(frame& map) {
  keys_.push_back({.at = static_cast<std::uint32_t>(at_), .note = static_cast<std::uint32_t>(notes_.size())});
  map.before = std::exchange(map.normal, true);
  ++open_keys_;
}

// At every odd count of what is left of a map its key is over, and its value comes.
void normal_form::end_key(frame& map) {
  auto& last = keys_.back();
  last.end = static_cast<std::uint32_t>(at_);
  last.normal = map.normal;
  map.normal = map.normal && map.before;
  --open_keys_;
  bool const first = map.left + 1 == 2 * map.count;
  if (first || !map.ascending) return;
  auto const order = compare(keys_[keys_.size() - 2], last);
  if (order == 0) equal_keys_ = true;
  map.ascending = order < 0;
}

void normal_form::close() {
  auto closed = frames_.back();
  frames_.pop_back();
  if (closed.of == frame::what::list) close_list(closed);
  if (closed.of == frame::what::map) close_map(closed);
  auto& outer = frames_.back();
  outer.normal = outer.normal && closed.normal;
}

void normal_form::close_list(frame& list) {
  bool const string = list.proper && list.bytes && list.count <= string_max;
  auto const how = string ? note::what::string : list.joined ? note::what::flat_list : note::what::nothing;
  keep_or_drop(list, how, 0, list.count);
  list.normal = list.normal && how == note::what::nothing;
}

void normal_form::close_map(frame& map) {
  auto const mine = keys_.end() - static_cast<std::ptrdiff_t>(map.count);
  if (!map.ascending) {
    std::sort(mine, keys_.end(), [this](key const& a, key const& b) { return compare(a, b) < 0; });
    equal_keys_ = equal_keys_ || std::adjacent_find(mine, keys_.end(), [this](key const& a, key const& b) {
                                   return compare(a, b) == 0;
                                 }) != keys_.end();
  }
  auto const first = static_cast<std::uint32_t>(order_.size());
  if (!map.ascending && map.note != none_noted) order_.insert(order_.end(), mine, keys_.end());
  keep_or_drop(map, map.ascending ? note::what::nothing : note::what::sorted_map, first, map.count);
  map.normal = map.normal && map.ascending;
  keys_.erase(mine, keys_.end());
  if (noting() || !keys_.empty()) return;
  notes_.clear(); // all keys that they were of are compared
  order_.clear();
}

// A note that says nothing is kept only when others follow it.
void normal_form::keep_or_drop(frame const& f, note::what how, std::uint32_t first, std::uint64_t count) {
  if (f.note == none_noted) return;
  if (how == note::what::nothing && f.note + 1 == notes_.size()) return notes_.pop_back();
  auto& own = notes_[f.note];
  own.end = static_cast<std::uint32_t>(at_);
  own.next = static_cast<std::uint32_t>(notes_.size());
  own.first = first;
  own.count = count;
  own.how = how;
}

int normal_form::compare(key const& a, key const& b) {
  if (a.normal && b.normal) {
    std::size_t const size = std::min(a.end - a.at, b.end - b.at);
    base::work::add_bytes(size);
    return std::memcmp(in_.data() + a.at, in_.data() + b.at, size); // no term is the beginning of another
  }
  pieces left(*this, a.at, a.note);
  pieces right(*this, b.at, b.note);
  auto l = left.next();
  auto r = right.next();
  std::size_t steps = 2;
  int order = 0;
  while (order == 0 && !l.empty() && !r.empty()) {
    std::size_t const size = std::min(l.size(), r.size());
    order = std::memcmp(l.data(), r.data(), size);
    steps += 1 + size / base::work_bytes;
    l = l.size() > size ? l.subspan(size) : left.next();
    r = r.size() > size ? r.subspan(size) : right.next();
  }
  base::work::add(steps);
  return order;
}

void normal_form::write(base::buffer& out) const {
  base::check(all_, "normal_form: what is written was noted");
  if (normal_) {
    base::work::add_bytes(in_.size());
    return out.append(in_);
  }
  out.reserve(out.size() + in_.size());
  pieces all(*this, 0, 0);
  std::size_t steps = 0;
  for (auto piece = all.next(); !piece.empty(); piece = all.next()) {
    out.append(piece);
    steps += 1 + piece.size() / base::work_bytes;
  }
  base::work::add(steps);
}

bool is_normal(view v) { return !has_parts(v) || normal_form(v.bytes()).as_it_stands(); }

term normalised(view v) {
  if (!has_parts(v)) return term(v);
  base::buffer out;
  normal_form(v.bytes()).write(out);
  return term(std::move(out));
}

bool has_equal_keys(base::bytes_view canonical) {
  if (auto const found = plain_keys(canonical).has_equal()) return *found;
  return normal_form(canonical, normal_form::purpose::keys).has_equal_keys();
}

} // namespace remora::etf
