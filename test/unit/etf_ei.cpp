// Terms on their way between ei and remora.
#include "etf/convert.hpp"
#include "etf/ei.hpp"

#include <doctest/doctest.h>
#include <ei.h>

namespace etf_ei_test {

using namespace remora;

TEST_CASE("ei: a buffer becomes a term, and is read by ei again, without a copy") {
  ei_x_buff x;
  ei_x_new_with_version(&x);
  ei_x_encode_tuple_header(&x, 2);
  ei_x_encode_long(&x, 7);
  ei_x_encode_binary(&x, "data", 4);
  char const* const bytes = x.buff;
  auto const term = etf::from_ei(&x);
  CHECK(etf::to_ei(term) == bytes + 1);
  CHECK(term == etf::make(etf::tup(7, "data")));
  auto const [number, text] = etf::decode<std::pair<int, std::string_view>>(term);
  CHECK(number == 7);
  CHECK(text.data() == bytes + 10);
  int index = 0;
  CHECK(ei_skip_term(etf::to_ei(term), &index) == 0);
  CHECK(static_cast<std::size_t>(index) == term.size());
}

TEST_CASE("ei: what it spells differently becomes canonical") {
  ei_x_buff x;
  ei_x_new(&x);
  for (long const n : {1L << 28, -(1L << 30)}) {
    ei_x_encode_list_header(&x, 1);
    ei_x_encode_long(&x, n);
  }
  ei_x_encode_empty_list(&x);
  auto const term = etf::from_ei(&x);
  CHECK(*term->list()->next() == *etf::make(1 << 28));
  CHECK(etf::decode<std::vector<int>>(term) == std::vector{1 << 28, -(1 << 30)});
}

TEST_CASE("ei: anything but one valid term is refused") {
  using namespace std::string_view_literals;
  for (auto const bytes : {""sv, "\x83"sv, "\x68\x02\x6a"sv, "\x6a\x6a"sv, "\x77\x01\xff"sv,
                           "\x74\0\0\0\x02\x6a\x6a\x6a\x6a"sv}) {
    CHECK_THROWS_AS(etf::from_ei(bytes.data(), bytes.size()), etf::invalid_term);
    ei_x_buff x;
    ei_x_new(&x);
    ei_x_append_buf(&x, bytes.data(), static_cast<int>(bytes.size()));
    CHECK_THROWS_AS(etf::from_ei(&x), etf::invalid_term);
  }
}

} // namespace etf_ei_test
