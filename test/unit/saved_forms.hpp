// One ASCII text in the encodings and line ends that editors and shells save.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

namespace remora::test {

inline std::string with_line_ends(std::string_view text, std::string_view end) {
  std::string out;
  for (char const c : text) out += c == '\n' ? end : std::string_view(&c, 1);
  return out;
}

inline std::string widened(std::string_view text, std::size_t zeros_before, std::size_t zeros_after) {
  std::string out;
  for (char const c : text) out.append(zeros_before, '\0').append(1, c).append(zeros_after, '\0');
  return out;
}

inline std::vector<std::string> saved_forms(std::string_view clean) {
  std::vector<std::string> forms;
  for (auto const* const end : {"\n", "\r\n", "\r"}) {
    auto const text = with_line_ends(clean, end);
    forms.insert(forms.end(), {text, "\xef\xbb\xbf" + text});
  }
  return forms;
}

// These are refused: UTF-16 and UTF-32 in both byte orders, with and without a mark.
inline std::vector<std::string> wide_forms(std::string_view clean) {
  using namespace std::string_literals;
  std::vector forms{widened(clean, 0, 1), widened(clean, 1, 0), widened(clean, 0, 3), widened(clean, 3, 0)};
  forms.insert(forms.end(), {"\xff\xfe" + forms[0], "\xfe\xff" + forms[1], "\xff\xfe\0\0"s + forms[2],
                             "\0\0\xfe\xff"s + forms[3]});
  return forms;
}

inline std::string const wide_refusal = "line 1: this looks like UTF-16 or UTF-32; save the file as UTF-8";

} // namespace remora::test
