#include "etf/ei.hpp"

#include "etf/invalid_term.hpp"
#include "etf/normal.hpp"
#include "etf/reader.hpp"
#include "etf/tags.hpp"

#include <ei.h>

#include <algorithm>

namespace remora::etf {

namespace {

// `owner` holds the bytes if the term may share them.
term take_encoded(base::bytes_view& rest, base::blob const& owner) {
  if (!rest.empty() && rest[0] == tag::version) rest = rest.subspan(1);
  reader validator;
  auto const size = validator.validate(rest, {});
  if (!size) throw invalid_term(std::string(describe(size.error())));
  auto const bytes = rest.first(*size);
  rest = rest.subspan(*size);
  term out;
  if (validator.canonical() && !owner.empty()) {
    out = term(owner.part(bytes));
  } else {
    base::buffer canonical;
    validator.copy(bytes, {}, canonical);
    out = term(std::move(canonical));
  }
  if (validator.has_keys() && has_equal_keys(out->bytes()))
    throw invalid_term(std::string(describe(term_error::equal_keys)));
  return out;
}

term read_encoded(base::bytes_view bytes, base::blob const& owner) {
  auto out = take_encoded(bytes, owner);
  if (!bytes.empty()) throw invalid_term("the buffer holds more than one term");
  return out;
}

} // namespace

term take_from_ei(base::bytes_view& bytes) { return take_encoded(bytes, {}); }

term from_ei(ei_x_buff* buffer) {
  auto const taken = std::exchange(*buffer, {});
  auto const owner = base::blob::adopt(taken.buff, static_cast<std::size_t>(std::max(taken.index, 0)));
  return read_encoded(owner.view(), owner);
}

term from_ei(char const* bytes, std::size_t size) { return read_encoded(base::as_bytes({bytes, size}), {}); }

} // namespace remora::etf
