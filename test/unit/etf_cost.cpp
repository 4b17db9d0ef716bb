// What one term may cost: whoever looks at it takes a number of steps that its length bounds, however it is
// nested. Counted (base/work.hpp), not timed. Where keys are put in order the bound is n log n.
#include "base/work.hpp"
#include "etf/json.hpp"
#include "etf/normal.hpp"
#include "etf/print.hpp"
#include "etf/reader.hpp"
#include "otp/io_format.hpp"
#include "pg/messages.hpp"
#include "unit/terms.hpp"

#include <doctest/doctest.h>

#include <bit>
#include <functional>
#include <map>
#include <set>
#include <string>

namespace etf_cost_test {

using namespace remora;
using bytes = std::vector<std::uint8_t>;

namespace {

constexpr std::size_t depth_max = 1'000'000;

void append(bytes& out, bytes const& more) { out.insert(out.end(), more.begin(), more.end()); }
bytes joined(std::initializer_list<bytes> parts) {
  bytes out;
  for (auto const& p : parts) out.insert(out.end(), p.begin(), p.end());
  return out;
}
bytes u32(std::uint8_t tag, std::size_t n) {
  bytes out(5, tag);
  base::store_be(out.data() + 1, static_cast<std::uint32_t>(n));
  return out;
}
bytes number(std::size_t n) {
  bytes out(5, 98);
  base::store_be(out.data() + 1, static_cast<std::uint32_t>(1'000'000 + n));
  return out;
}
bytes repeated(bytes const& one, std::size_t times) {
  bytes out;
  for (; times > 0; --times) out.insert(out.end(), one.begin(), one.end());
  return out;
}
// `front` and `back` around `inner`, `times` times.
bytes nested(bytes const& front, std::size_t times, bytes const& inner, bytes const& back) {
  return joined({repeated(front, times), inner, repeated(back, times)});
}
bytes list_of(std::size_t n, bytes const& items, bytes const& tail = {106}) {
  return joined({u32(108, n), items, tail});
}
bytes map_of(std::size_t n, bytes const& pairs) { return joined({u32(116, n), pairs}); }
bytes const one{97, 1};

// n is about how many bytes.
std::map<std::string, std::function<bytes(std::size_t n)>> const kinds{
    {"nested lists, much inside",
     [](auto n) {
       return nested(u32(108, 1), std::min(n / 12, depth_max), list_of(n / 2, bytes(n / 2, 106)), {106});
     }},
    {"nested tuples",
     [](auto n) {
       return nested({104, 1}, std::min(n / 4, depth_max),
                     joined({u32(105, 300 + n / 2), bytes(300 + n / 2, 106)}), {});
     }},
    {"lists in tails",
     [](auto n) {
       return joined({repeated(joined({u32(108, 1), one}), n / 7), {106}});
     }},
    {"improper lists within each other",
     [](auto n) {
       return nested(u32(108, 1), std::min(n / 12, depth_max), list_of(n / 2, bytes(n / 2, 106)),
                     {119, 1, 'x'});
     }},
    {"characters in tails, and one that is none",
     [](auto n) {
       return joined({repeated(joined({u32(108, 1), {97, 'a'}}), n / 7), {119, 1, 'x'}});
     }},
    {"a list of bytes that is spelled as a list",
     [](auto n) {
       return list_of(n / 2, repeated({97, 65}, n / 2));
     }},
    {"nested keys, each in normal form",
     [](auto n) {
       return nested(joined({u32(116, 2), one, one}), std::min(n / 12, depth_max), {97, 7}, one);
     }},
    {"nested keys, none in normal form",
     [](auto n) {
       return nested(joined({u32(116, 2), one, one}), std::min(n / 12, depth_max), list_of(2, {97, 1, 97, 2}),
                     one);
     }},
    {"nested keys, out of order, much inside",
     [](auto n) {
       auto const depth = std::min(n / 24, depth_max);
       return nested(u32(116, 2), depth, list_of(n / 4, repeated({97, 65}, n / 4)), joined({one, one, one}));
     }},
    {"nested keys that are alike for long",
     [](auto n) {
       bytes t = list_of(2, {97, 1, 97, 2});
       while (2 * t.size() + 20 < n)
         t = map_of(2, joined({list_of(2, joined({t, one})), one, list_of(2, joined({t, {97, 2}})), one}));
       return t;
     }},
    {"a wide map, in order",
     [](auto n) {
       bytes pairs;
       for (std::size_t i = 0; i < n / 6; ++i) append(pairs, joined({number(i), {106}}));
       return map_of(n / 6, pairs);
     }},
    {"a wide map, out of order",
     [](auto n) {
       bytes pairs;
       for (std::size_t i = n / 6; i > 0; --i) {
         append(pairs, joined({number(i * 7919 % 1'000'003), {106}}));
       }
       return map_of(n / 6, pairs);
     }},
    {"a wide map of long keys that differ at their ends",
     [](auto n) {
       bytes pairs;
       for (std::size_t i = n / 300; i > 0; --i) {
         append(pairs, joined({u32(109, 280), bytes(275, 'x'), number(i), {106}}));
       }
       return map_of(n / 300, pairs);
     }},
    {"maps in values",
     [](auto n) {
       return nested(joined({u32(116, 2), {97, 2}, one, {97, 1}}), std::min(n / 12, depth_max),
                     joined({u32(109, n / 2), bytes(n / 2, 'x')}), {});
     }},
    {"long atoms",
     [](auto n) {
       return list_of(n / 202, repeated(joined({{119, 200}, bytes(200, 'a')}), n / 202));
     }},
    {"binaries",
     [](auto n) {
       return list_of(n / 25, repeated(joined({u32(109, 20), bytes(20, 'a')}), n / 25));
     }},
    {"nested chardata",
     [](auto n) {
       return nested(joined({u32(108, 2), {107, 0, 1, 'a'}}), std::min(n / 12, depth_max),
                     list_of(n / 4, repeated({97, 'x'}, n / 4)), {106});
     }},
    {"nested io requests",
     [](auto n) {
       return nested(joined({{104, 2, 119, 8}, {'r', 'e', 'q', 'u', 'e', 's', 't', 's'}, u32(108, 1)}),
                     std::min(n / 40, depth_max / 2), list_of(n / 2, bytes(n / 2, 106)), {106});
     }},
    {"large integers",
     [](auto n) {
       return list_of(n / 104, repeated(joined({{110, 100, 0}, bytes(100, 0xff)}), n / 104));
     }},
};

base::buffer read(bytes const& in) {
  base::buffer out;
  auto const used = etf::reader().read(in, {}, out);
  REQUIRE(used.has_value());
  REQUIRE(*used == in.size());
  return out;
}

template <class F>
std::uint64_t steps_of(F const& what) {
  auto const before = base::work::steps();
  what();
  return base::work::steps() - before;
}

std::map<std::string, std::function<void(etf::view)>> const consumers{
    {"print", [](auto v) { static_cast<void>(etf::print(v, {.bytes_max = SIZE_MAX})); }},
    {"print, a little", [](auto v) { static_cast<void>(etf::print(v, {.depth = 3, .bytes_max = 100})); }},
    {"json", [](auto v) { static_cast<void>(etf::to_json(v, SIZE_MAX)); }},
    {"json, a little", [](auto v) { static_cast<void>(etf::to_json(v, 100)); }},
    {"text", [](auto v) { static_cast<void>(v.text(SIZE_MAX)); }},
    {"io characters", [](auto v) { static_cast<void>(otp::io_characters(v, otp::encoding::unicode)); }},
    {"io format",
     [](auto v) {
       static_cast<void>(otp::io_format(etf::make(etf::str("~p~s~w~1w")), etf::make(etf::lst(v, v, v, v))));
     }},
    {"a message of pg", [](auto v) { static_cast<void>(pg::read(v)); }},
    {"as a join of pg",
     [](auto v) {
       static_cast<void>(
           pg::read(etf::make(etf::tup(etf::am("join"), etf::pid{.node = etf::atom("a@h")}, v, v))));
     }},
    {"normal", [](auto v) { static_cast<void>(etf::is_normal(v)); }},
    {"normalised", [](auto v) { static_cast<void>(etf::normalised(v)); }},
};

} // namespace

TEST_CASE("cost: to read a term takes steps by its length, whatever it is") {
  for (auto const& of : kinds)
    for (std::size_t const n : {100U, 4'000U, 400'000U}) {
      auto const& kind = of.first;
      auto const& make = of.second;
      CAPTURE(kind);
      auto const in = make(n);
      CAPTURE(in.size());
      auto const log = static_cast<std::uint64_t>(std::bit_width(in.size()));
      CHECK(steps_of([&] { read(in); }) <= 3 * in.size() + in.size() * log / 2 + 100);
    }
}

TEST_CASE("cost: whoever looks at a term takes steps by its length") {
  for (auto const& of : kinds)
    for (std::size_t const n : {100U, 4'000U, 400'000U}) {
      auto const& kind = of.first;
      auto const& make = of.second;
      CAPTURE(kind);
      auto const whole = read(make(n));
      CAPTURE(whole.size());
      auto const log = static_cast<std::uint64_t>(std::bit_width(whole.size()));
      for (auto const& by : consumers) {
        auto const& who = by.first;
        auto const& look = by.second;
        CAPTURE(who);
        CHECK(steps_of([&] { look(etf::view(whole.view())); }) <=
              16 * whole.size() + whole.size() * log / 2 + 300);
      }
    }
}

// The same by recursion and copies, as slow as it is plain.
namespace {

bytes plain_normal(etf::view v) {
  auto const copy = [](etf::view t) { return bytes(t.bytes().begin(), t.bytes().end()); };
  if (auto const arity = v.arity()) {
    bytes out(v.bytes().begin(), v.bytes().begin() + (v.bytes()[0] == 104 ? 2 : 5));
    for (std::uint32_t i = 0; i < *arity; ++i) out = joined({out, plain_normal(*v.element(i))});
    return out;
  }
  if (auto map = v.map()) {
    std::map<std::string, bytes> pairs;
    while (auto const pair = map->next()) {
      auto const key = plain_normal(pair->key);
      pairs[std::string(key.begin(), key.end())] = plain_normal(pair->value);
    }
    auto out = u32(116, pairs.size());
    for (auto const& [key, value] : pairs) out = joined({out, bytes(key.begin(), key.end()), value});
    return out;
  }
  if (v.what() != etf::kind::list) return copy(v);
  std::vector<bytes> items;
  bool all_bytes = true;
  auto tail = v;
  while (tail.what() == etf::kind::list) {
    auto list = *tail.list();
    while (auto const item = list.next()) {
      all_bytes = all_bytes && item->bytes()[0] == 97;
      items.push_back(plain_normal(*item));
    }
    tail = list.tail();
  }
  bytes out;
  if (all_bytes && tail.what() == etf::kind::nil && items.size() <= 65'535) {
    out = {107, static_cast<std::uint8_t>(items.size() >> 8U), static_cast<std::uint8_t>(items.size())};
    for (auto const& i : items) out.push_back(i[1]);
    return out;
  }
  out = u32(108, items.size());
  for (auto const& i : items) append(out, i);
  return joined({out, plain_normal(tail)});
}

bool plain_equal_keys(etf::view v) {
  bool found = false;
  if (auto const arity = v.arity())
    for (std::uint32_t i = 0; i < *arity; ++i) found = found || plain_equal_keys(*v.element(i));
  if (auto map = v.map()) {
    std::set<bytes> keys;
    while (auto const pair = map->next())
      found = found || !keys.insert(plain_normal(pair->key)).second || plain_equal_keys(pair->key) ||
              plain_equal_keys(pair->value);
  }
  if (v.what() == etf::kind::list) {
    auto list = *v.list();
    while (auto const item = list.next()) found = found || plain_equal_keys(*item);
    found = found || plain_equal_keys(list.tail());
  }
  return found;
}

// Few values in many spellings, so that keys are often equal, and often so only in normal form.
void put_spelling(etf::builder& b, base::random& random, unsigned depth) {
  auto const below = [&](std::uint64_t n) { return random.below(n); };
  switch (below(depth > 0 ? 8 : 3)) {
  case 0: b.integer(static_cast<std::int64_t>(below(3))); return;
  case 1: b.atom(below(2) == 0 ? "a" : "b"); return;
  case 2: below(2) == 0 ? b.nil() : b.string("\x01\x02"); return;
  case 3: {
    auto const n = below(3);
    b.tuple(n);
    for (auto i = n; i > 0; --i) put_spelling(b, random, depth - 1);
    return;
  }
  case 4:
  case 5: {
    auto const n = 1 + below(3);
    b.list(n);
    for (auto i = n; i > 0; --i) put_spelling(b, random, depth - 1);
    if (below(2) == 0)
      b.nil();
    else
      put_spelling(b, random, depth - 1);
    return;
  }
  default: {
    auto const n = below(4);
    b.map(n);
    for (auto i = 2 * n; i > 0; --i) put_spelling(b, random, depth - 1);
  }
  }
}

} // namespace

TEST_CASE("normal: a key that comes twice is found beside a value that has keys") {
  // #{[5] => #{1 => 1, 2 => 1}, [5] => 1}, whose keys are lists as lists
  auto const key = [](etf::builder& b) { b.list(1).integer(5).nil(); };
  etf::builder b;
  b.map(2);
  key(b);
  b.map(2).integer(1).integer(1).integer(2).integer(1);
  key(b);
  b.integer(1);
  CHECK(etf::has_equal_keys(b.bytes()));
  CHECK_THROWS_AS(b.take(), etf::invalid_term);
}

TEST_CASE("normal: a key that comes twice is found in a map of any size, at a cost by its length") {
  for (std::size_t const pairs : {2U, 4U, 5U, 33U, 10'000U})
    for (std::size_t const last : {std::size_t{0}, pairs / 2 - 1, pairs - 2, pairs - 1}) {
      etf::builder b;
      b.tuple(2).map(pairs);
      for (std::size_t i = 0; i < pairs; ++i) {
        b.tuple(1).binary(std::to_string((i + 1 == pairs ? last : i) * 7919 % 1'000'003));
        b.map(2).tuple(1).binary("0").nil().integer(1).nil(); // It shares a key with the outer map.
      }
      b.nil();
      CAPTURE(pairs);
      CAPTURE(last);
      CHECK(steps_of([&] { CHECK(etf::has_equal_keys(b.bytes()) == (last + 1 != pairs)); }) <= 16 * pairs);
    }
}

TEST_CASE("normal: the same as by recursion and copies") {
  base::random random(29);
  std::size_t with_equal_keys = 0;
  std::size_t out_of_form = 0;
  for (int i = 0; i < 30'000; ++i) {
    etf::builder b;
    put_spelling(b, random, 1 + static_cast<unsigned>(i % 5));
    etf::term const t(std::move(b.raw())); // take() refuses a duplicate key.
    bool const equal = plain_equal_keys(t);
    REQUIRE_MESSAGE(etf::has_equal_keys(t->bytes()) == equal, etf::print(t));
    if (equal) {
      ++with_equal_keys;
      continue;
    }
    auto const expected = plain_normal(t);
    auto const n = etf::normalised(t);
    REQUIRE_MESSAGE(bytes(n->bytes().begin(), n->bytes().end()) == expected, test::hex(t->bytes()));
    REQUIRE(etf::is_normal(t) == (*n == *t));
    REQUIRE(etf::is_normal(n));
    if (*n != *t) ++out_of_form;
  }
  CHECK(with_equal_keys > 1'000);
  CHECK(out_of_form > 3'000);
}

TEST_CASE("normal: a list beyond what a string holds, in pieces") {
  for (std::size_t const n : {65'535U, 65'536U}) {
    etf::builder b;
    b.list(n - 2);
    for (std::size_t i = 2; i < n; ++i) b.integer(65);
    b.copy(etf::make(etf::str("BC")));
    auto const t = b.take();
    auto const expected = plain_normal(t);
    auto const found = etf::normalised(t);
    CHECK(found->bytes()[0] == (n == 65'535 ? 107 : 108));
    CHECK(bytes(found->bytes().begin(), found->bytes().end()) == expected);
  }
}

} // namespace etf_cost_test
