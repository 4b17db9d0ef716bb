// Reads what record.hpp has written, and what OTP nodes answer: what is not there, or of another kind, is empty or 0.
#pragma once

#include "etf/print.hpp"
#include "etf/term.hpp"

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace remora::face {

inline etf::view part_of(etf::view map, std::string_view key) {
  auto const all = map.empty() ? std::nullopt : map.map();
  auto const found = all ? all->find(key) : std::nullopt;
  return found ? *found : etf::view();
}

inline std::string text_in(etf::view v) {
  constexpr std::size_t shown_max = 4'096;
  if (v.empty()) return {};
  if (auto const atom = v.atom_text()) return std::string(*atom);
  if (v.what() == etf::kind::nil) return {};
  auto text = v.text(shown_max);
  return text ? std::move(*text) : etf::print(v, {.bytes_max = shown_max});
}
inline std::string text_of(etf::view map, std::string_view key) { return text_in(part_of(map, key)); }

inline std::int64_t number_of(etf::view map, std::string_view key) {
  auto const v = part_of(map, key);
  return v.empty() ? 0 : v.integer().value_or(0);
}
inline bool is_true(etf::view map, std::string_view key) { return text_of(map, key) == "true"; }

inline std::vector<etf::view> items_in(etf::view v) {
  std::vector<etf::view> out;
  auto list = v.empty() ? std::nullopt : v.list();
  while (list) {
    auto const item = list->next();
    if (!item) break;
    out.push_back(*item);
  }
  return out;
}
inline std::vector<etf::view> items_of(etf::view map, std::string_view key) {
  return items_in(part_of(map, key));
}

inline std::vector<std::string> texts_in(etf::view v) {
  std::vector<std::string> out;
  for (auto const item : items_in(v)) out.push_back(text_in(item));
  return out;
}
inline std::vector<std::string> texts_of(etf::view map, std::string_view key) {
  return texts_in(part_of(map, key));
}

} // namespace remora::face
