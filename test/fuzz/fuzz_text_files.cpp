// Arbitrary bytes as a text file, as each kind of secret file, as a duration and as TOML for the nesting check.
#include "base/duration_text.hpp"
#include "base/secret_text.hpp"
#include "base/text_file.hpp"
#include "base/toml_depth.hpp"
#include "base/utf8.hpp"
#include "fuzz/fuzz.hpp"

#include <cmath>
#include <string>
#include <string_view>

using namespace remora;
using fuzz::must;

extern "C" int LLVMFuzzerTestOneInput(std::uint8_t const* data, std::size_t size) {
  std::string_view const bytes(reinterpret_cast<char const*>(data), size);

  if (auto const text = base::decode_text(bytes); text && text->find('\0') == std::string::npos) {
    must(text->find('\r') == std::string::npos && !text->starts_with("\ufeff"), "text has no CR and no mark");
    if (base::is_utf8(*text))
      must(*base::decode_text(*text) == *text, "decoding UTF-8 again changes nothing");
  }
  if (auto const keys = base::parse_keys(bytes, 16, 4)) {
    must(keys->size() <= 4, "the number of keys is limited");
    for (auto const& key : *keys)
      must(key.size() >= 16 && key.find('\n') == std::string::npos, "a key is one line, and long enough");
  }
  for (auto const& secret :
       {base::parse_secret(bytes), base::parse_cookie(bytes), base::parse_otp_cookie(bytes)})
    if (secret) must(!secret->value.ends_with('\n'), "a secret has no line end");
  if (auto const seconds = base::parse_seconds(bytes))
    must(std::isfinite(*seconds) && *seconds >= 0, "a duration is finite and not negative");
  if (auto const deep = base::find_deep_nesting(bytes, 4))
    must(deep->line <= size, "the line is in the file");
  return 0;
}
