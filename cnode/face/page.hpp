// The files of the live page, face/page/, as they are within the program: CMake puts them there.
#pragma once

#include <span>
#include <string_view>

namespace remora::face {

struct page_file {
  std::string_view path; // of its URL
  std::string_view type;
  std::string_view content;
};

std::span<page_file const> page_files();

} // namespace remora::face
