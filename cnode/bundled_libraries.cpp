// The compiled parts of spdlog and toml++ that the program uses, because Debian has them only as shared libraries.
#define TOML_IMPLEMENTATION
#include <spdlog/common-inl.h>
#include <spdlog/details/log_msg-inl.h>
#include <spdlog/details/os-inl.h>
#include <spdlog/pattern_formatter-inl.h>
#include <toml++/toml.h>
