// Decoding by type. native_SUITE has the table of types; these are the forms that a VM does not send, and the cost.
#include "base/work.hpp"
#include "etf/convert.hpp"
#include "etf/parse.hpp"

#include <doctest/doctest.h>

#include <map>

namespace etf_convert_test {

using namespace remora;

struct item {
  int id = 0;
  std::vector<std::string> tags;
  bool operator==(item const&) const = default;
};
REMORA_RECORD(item, id, tags)

struct options {
  int level = 0;
  std::optional<std::string> note;
};
REMORA_MAP(options, level, note)

template <class T>
T read(std::string_view text, etf::dialect in = etf::dialect::erlang) {
  return etf::decode<T>(*etf::parse(text), in);
}

TEST_CASE("convert: each part is read where the one before ends") {
  using choice = std::variant<std::pair<int, int>, std::pair<int, std::string>, std::vector<int>>;
  using mixed =
      std::tuple<choice, std::string, options, etf::term, std::vector<choice>, std::optional<int>, int>;
  auto const [first, text, given, any, choices, none, last] = read<mixed>(
      R"({{1, <<"a">>}, ["b", <<"c">>], #{other => [{x}], level => 2, 1 => 1}, {[y], #{}}, ["\1\2", [], {3, 4}], nil, 5})");
  CHECK(first == choice(std::pair(1, std::string("a"))));
  CHECK(text == "bc");
  CHECK((given.level == 2 && !given.note));
  CHECK(any == *etf::parse("{[y], #{}}"));
  CHECK(choices == std::vector<choice>{std::vector{1, 2}, std::vector<int>{}, std::pair(3, 4)});
  CHECK(!none);
  CHECK(last == 5);
}

TEST_CASE("convert: a term of another shape is refused") {
  CHECK_THROWS_AS(etf::decode<int>(etf::view()), etf::type_mismatch);
  for (auto const* const text : {"[1000 | 2]", "[1000 | {2}]", "[{1}]", "{}", "#{}", "<<>>"})
    CHECK_THROWS_AS(read<std::vector<int>>(text), etf::type_mismatch);
  for (auto const* const text : {"{item, 1}", "{items, 1, []}", "{item, 1, [<<255>>]}", "{{item}, 1, []}"})
    CHECK_THROWS_AS(read<item>(text), etf::type_mismatch);
  CHECK_THROWS_WITH(read<options>("#{note => 1, level => a}"), doctest::Contains("level"));
  CHECK_THROWS_AS((read<std::variant<int, bool>>("{{a}, 1}", etf::dialect::gleam)), etf::type_mismatch);
}

TEST_CASE("convert: records, lists and maps are not measured before they are read") {
  std::map<std::string, std::vector<item>> const value{{"all", std::vector(1000, item{1, {"a", "b"}})}};
  auto const term = etf::encode(value);
  auto const before = base::work::steps();
  CHECK(etf::decode<std::map<std::string, std::vector<item>>>(term) == value);
  CHECK(base::work::steps() - before < 100);
}

TEST_CASE("convert: the length of a list reserves only so much") {
  etf::builder nils;
  nils.list(1'000'000);
  for (int i = 0; i < 1'000'000; ++i) nils.nil();
  std::vector<item> out;
  CHECK(!etf::detail::value_reader(etf::dialect::erlang).read(nils.nil().take(), out));
  CHECK(out.capacity() * sizeof(item) <= etf::detail::reserve_bytes_max);
}

} // namespace etf_convert_test
