// | "remora-election" | 1 | length 4 | fields | SHA-256 32 |     big-endian, as in messages.hpp
#include "raft/file.hpp"

#include "base/bytes.hpp"
#include "base/check.hpp"
#include "raft/messages.hpp"

#include <openssl/evp.h>

#include <algorithm>

namespace remora::raft {

namespace {

constexpr std::string_view magic = "remora-election";
constexpr std::uint8_t version = 1;
constexpr std::size_t head_size = magic.size() + 1 + 4;
constexpr std::size_t hash_size = 32;

std::string sha256(std::string_view bytes) {
  std::string out(hash_size, '\0');
  unsigned size = 0;
  auto const done = EVP_Digest(bytes.data(), bytes.size(), reinterpret_cast<unsigned char*>(out.data()),
                               &size, EVP_sha256(), nullptr);
  base::check(done == 1 && size == hash_size, "OpenSSL computes SHA-256");
  return out;
}

void fields(auto& io, base::one<durable> auto& d) {
  io.number(d.instance);
  io.term(d.term);
  io.node_or_none(d.voted_for);
  fields(io, d.config, wire::may_be_none::yes);
  fields(io, d.promised);
  fields(io, d.accepted);
  fields(io, d.accepted_config, wire::may_be_none::yes);
  io.time(d.promise);
  io.require(d.instance != 0);
}

} // namespace

std::string write_state(durable const& d) {
  base::check(d.instance != 0, "election: a state has an instance");
  std::string body;
  wire::writer in_body(body);
  fields(in_body, d);
  std::string out(magic);
  wire::writer w(out);
  w.number(version);
  w.number(static_cast<std::uint32_t>(body.size()));
  out += body;
  out += sha256(out);
  return out;
}

base::result<durable, std::string> read_state(std::string_view bytes) {
  auto const wrong = [](char const* text) { return base::result<durable, std::string>(std::string(text)); };
  if (bytes.empty()) return wrong("the state file is empty");
  if (!bytes.starts_with(magic.substr(0, std::min(magic.size(), bytes.size()))))
    return wrong("the state file is not a remora election file");
  if (bytes.size() < head_size + hash_size) return wrong("the state file is truncated");
  if (static_cast<std::uint8_t>(bytes[magic.size()]) != version)
    return wrong("the state file is of another version of remora");
  auto const length = base::load_be<std::uint32_t>(base::as_bytes(bytes).data() + magic.size() + 1);
  auto const size = head_size + std::size_t{length} + hash_size;
  if (bytes.size() < size) return wrong("the state file is truncated");
  if (bytes.size() > size) return wrong("the state file has trailing bytes");
  if (sha256(bytes.substr(0, head_size + length)) != bytes.substr(head_size + length))
    return wrong("the state file is damaged: its checksum is wrong");
  limits const l;
  wire::reader r(bytes.substr(head_size, length), l);
  durable d;
  fields(r, d);
  if (!r.ok() || !r.at_end()) return wrong("the state file has a valid checksum but invalid fields");
  return d;
}

} // namespace remora::raft
