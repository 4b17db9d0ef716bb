#include "node/running_work.hpp"

#include "node/functions.hpp"
#include "node/state.hpp"

#include <charconv>

namespace remora::node {

void work_name::assign(process const& p) {
  clear();
  if (!p.runs_arity) {
    append(p.name.empty() ? std::string_view("the process ") : std::string_view("the server "));
    return append(p.name.empty() ? std::string_view(p.initial_call) : p.name.text());
  }
  auto const module = p.runs_module.text();
  append(module.substr(module.starts_with(gleam_prefix) ? gleam_prefix.size() : 0));
  bytes_[size_++] = ':';
  append(p.runs_function.text());
  bytes_[size_++] = '/';
  auto const digits = std::to_chars(bytes_.data() + size_, bytes_.data() + bytes_.size(), *p.runs_arity);
  size_ = static_cast<std::uint8_t>(digits.ptr - bytes_.data());
}

void work_name::append(std::string_view part) {
  auto count = std::min(part.size(), part_bytes_max);
  auto const continues_character = [&] { return (static_cast<unsigned char>(part[count]) & 0xC0U) == 0x80U; };
  while (count > 0 && count < part.size() && continues_character()) --count;
  std::copy_n(part.data(), count, bytes_.data() + size_);
  size_ = static_cast<std::uint8_t>(size_ + count);
}

void begin_function(process& p, etf::atom const& module, etf::atom const& function, std::size_t arity) {
  p.runs_module = module;
  p.runs_function = function;
  p.runs_arity = static_cast<std::uint8_t>(arity);
  if (auto* const record = work_record::of_this_thread) record->set(p);
}

// The names stay for the warning of a slow handler, which follows the turn.
void end_function(process& p) {
  p.runs_arity.reset();
  if (auto* const record = work_record::of_this_thread) record->clear();
}

} // namespace remora::node
