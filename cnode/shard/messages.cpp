#include "shard/messages.hpp"

#include "base/fields.hpp"

#include <array>

namespace remora::shard::wire {

namespace {

constexpr std::string_view magic = "RH\x01";

void fields(auto& io, base::one<assignment> auto& m) {
  io.text8(m.kind, kind_bytes_max);
  io.number(m.count);
  io.list(m.take, [&](auto& shard) {
    io.number(shard);
    io.require(shard < m.count);
  });
  io.list(m.give, [&](auto& one) {
    io.number(one.shard);
    io.number(one.token);
  });
  io.require(m.count <= count_max && m.take.size() + m.give.size() <= m.count);
}

void fields(auto& io, base::one<census> auto& m) {
  io.text8(m.kind, kind_bytes_max);
  io.number(m.entities);
}

void fields(auto& io, base::one<starts> auto& m) {
  io.text8(m.kind, kind_bytes_max);
  io.number(m.record.starts);
  io.flag(m.record.is_failing);
  io.flag(m.record.is_on_trial);
}

void fields(auto& io, base::one<deploy> auto& m) {
  io.text8(m.kind, kind_bytes_max);
  io.number(m.first_new_token);
  io.number(m.left_ms);
}

void fields(auto& io, base::one<catching_up> auto& m) {
  io.text8(m.kind, kind_bytes_max);
  io.flag(m.is_pending);
}

} // namespace

std::string write(body const& message) {
  std::string bytes(magic);
  base::field_writer out(bytes);
  out.number(static_cast<std::uint8_t>(message.index()));
  std::visit([&](auto const& m) { fields(out, m); }, message);
  return bytes;
}

std::optional<body> read(std::string_view bytes) {
  if (!bytes.starts_with(magic)) return std::nullopt;
  base::field_reader in(bytes.substr(magic.size()));
  std::uint8_t index = 0;
  in.number(index);
  std::array<body, std::variant_size_v<body>> const blanks{assignment{}, census{}, starts{}, deploy{},
                                                           catching_up{}};
  if (index >= blanks.size()) return std::nullopt;
  auto message = blanks.at(index);
  std::visit([&](auto& m) { fields(in, m); }, message);
  if (!in.ok() || !in.at_end()) return std::nullopt;
  return message;
}

} // namespace remora::shard::wire
