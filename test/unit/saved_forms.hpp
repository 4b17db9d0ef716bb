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
    forms.insert(forms.end(), {text, "\xef\xbb\xbf" + text, "\xff\xfe" + widened(text, 0, 1),
                               "\xfe\xff" + widened(text, 1, 0), widened(text, 0, 1), widened(text, 1, 0),
                               std::string("\xff\xfe\0\0", 4) + widened(text, 0, 3)});
  }
  return forms;
}

} // namespace remora::test
