// The SQL files of the packages, which the build puts into the program (cli.cmake).
#pragma once

#include <string_view>
#include <vector>

namespace remora::cli {

std::vector<std::string_view> lease_sql();
std::vector<std::string_view> durable_sql(); // The first is version 1.

} // namespace remora::cli
