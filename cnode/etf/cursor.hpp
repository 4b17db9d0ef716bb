// Reads a canonical term from front to back. A view measures each part before it returns it, so code that descends
// through views walks a term once for each level. With a cursor it walks it once.
//
//   cursor at(term);
//   if (at.enter_tuple(2)) { auto const tag = at.take_scalar(); auto const value = at.take(); }
//
// The caller keeps count of the parts, and never reads past the last one.
#pragma once

#include "etf/tags.hpp"
#include "etf/term.hpp"

#include <array>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string_view>

namespace remora::etf {

class cursor {
public:
  cursor() = default; // It is only for assignment.
  explicit cursor(view whole) : at_(whole.bytes().data()) {}

  view take() { return view(advance(term_size(at_))); }

  // For a term with parts it returns an empty view, and the cursor is of no further use.
  view take_scalar() {
    auto const head = head_of(at_);
    return head.parts == 0 ? view(advance(head.size)) : view();
  }

  // The others move only if the term is of their kind.
  std::optional<base::bytes_view> take_binary() {
    if (at_[0] != tag::binary) return std::nullopt;
    return advance(5 + std::size_t{count()}).subspan(5);
  }

  bool skip_atom(std::string_view text) {
    if (at_[0] == tag::small_atom_utf8) {
      if (base::as_text({at_ + 2, at_[1]}) != text) return false;
      advance(2 + text.size());
      return true;
    }
    if (at_[0] != tag::atom_utf8 || !cursor(*this).take().is_atom(text)) return false;
    take();
    return true;
  }

  bool skip_nil() {
    if (at_[0] != tag::nil) return false;
    advance(1);
    return true;
  }

  bool enter_tuple(std::size_t arity) {
    if (at_[0] != tag::small_tuple)
      return at_[0] == tag::large_tuple && count() == arity && enter(tag::large_tuple);
    if (at_[1] != arity) return false;
    advance(2);
    return true;
  }

  // These return the number of elements or pairs. A list's tail follows its elements. [] and strings (107) have no parts.
  std::optional<std::uint32_t> enter_list() { return enter(tag::list); }
  std::optional<std::uint32_t> enter_map() { return enter(tag::map); }

private:
  std::uint32_t count() const { return base::load_be<std::uint32_t>(at_ + 1); }

  std::optional<std::uint32_t> enter(std::uint8_t wanted) {
    if (at_[0] != wanted) return std::nullopt;
    auto const parts = count();
    advance(5);
    return parts;
  }

  base::bytes_view advance(std::size_t size) {
    at_ += size;
    return {at_ - size, size};
  }

  std::uint8_t const* at_ = nullptr;
};

// Where the elements of a list of N begin. The last one is not walked.
template <std::size_t N>
std::array<cursor, N> cursors_of(view list) {
  std::array<cursor, N> out;
  auto items = list.list();
  cursor at(list);
  bool const is_string = !at.enter_list();
  for (auto& element : out) {
    element = is_string ? cursor(*items->next()) : at;
    if (!is_string && &element != &out.back()) at.take();
  }
  return out;
}

} // namespace remora::etf
