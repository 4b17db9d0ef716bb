#include "io/postgres_url_syntax.hpp"

#include "base/utf8.hpp"
#include "os/libpq.hpp"

#include <boost/algorithm/string/case_conv.hpp>

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <optional>
#include <string_view>

namespace remora::io {

namespace {

// No message quotes these, so they may hold any text.
constexpr auto free_text_keywords = std::to_array<std::string_view>(
    {"application_name", "fallback_application_name", "options", "password", "sslpassword"});

libpq_options take_options(PQconninfoOption* all, bool keeps_unset) {
  libpq_options out;
  for (auto const* one = all; one != nullptr && one->keyword != nullptr; ++one)
    if (one->val != nullptr || keeps_unset) out.emplace(one->keyword, one->val != nullptr ? one->val : "");
  os::libpq().PQconninfoFree(all);
  return out;
}

std::string url_mistake(std::string_view what) { return fmt::format("the URL is malformed: {}", what); }

bool has_postgres_scheme(std::string_view url) {
  return url.starts_with("postgres://") || url.starts_with("postgresql://");
}

// libpq ends the password at the first @ or /.
std::string_view after_credentials(std::string_view url) {
  if (!has_postgres_scheme(url)) return {};
  auto const end = url.find_first_of("@/", url.find("//") + 2);
  return end == std::string_view::npos ? std::string_view() : url.substr(end + 1);
}

std::optional<std::string> find_wrong_form(std::string const& url) {
  if (url.find_first_of("\"'`") == 0)
    return url_mistake("it begins with a quote; remove the quotes, which `docker run --env-file` keeps");
  if (!has_postgres_scheme(url) && url.find("://") < url.find('='))
    return url_mistake("it must begin with postgres:// or postgresql://, in place of another scheme such as "
                       "ecto:// or jdbc:postgresql://");
  auto const rest = after_credentials(url);
  auto const secret_at = std::min(rest.find('@'), rest.find("password="));
  if (secret_at < rest.find('?') || url.find('\0') != std::string::npos) return malformed_postgres_url;
  return std::nullopt;
}

std::string describe_unknown(std::string const& keyword, std::string const& url) {
  auto const lower = boost::to_lower_copy(keyword);
  bool const is_word =
      lower.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789_-.") == std::string::npos;
  bool const may_be_secret = has_postgres_scheme(url)
                                 ? after_credentials(url).find('@') != std::string_view::npos
                                 : !is_word || url.starts_with(keyword);
  if (may_be_secret) return malformed_postgres_url;
  if (url.rfind(keyword) < url.find("password", has_postgres_scheme(url) ? url.find('?') : 0))
    return fmt::format("the URL has the keyword \"{}\", which libpq does not know", keyword);
  return url_mistake(
      "the word after its password, or a later one, is no keyword; it is not shown, because it "
      "may belong to a password that lacks its quotes or its percent-encoding");
}

std::string describe_parse_error(std::string const& message, std::string const& url) {
  if (message.starts_with("invalid URI query parameter") ||
      message.starts_with("invalid connection option")) {
    auto const begin = message.find('"') + 1;
    return describe_unknown(message.substr(begin, message.rfind('"') - begin), url);
  }
  if (message.starts_with("extra key/value separator"))
    return url_mistake("a parameter has a second =; write it as %3D in a value such as that of options, and "
                       "separate parameters with &");
  if (message.starts_with("missing key/value separator"))
    return url_mistake("a parameter lacks its = and value");
  return malformed_postgres_url;
}

// After an empty value or a wrong separator, libpq takes the following options for a part of this one.
std::optional<std::string> find_swallowed_option(libpq_options const& options) {
  for (auto const& [key, value] : options) {
    if (std::ranges::count(free_text_keywords, key) != 0) continue;
    auto const has = [lower = boost::to_lower_copy(value)](char const* part) {
      return lower.find(part) != std::string::npos;
    };
    bool const is_host_name = key == "host" && value.find_first_of("/@") != 0 && !has(",/") && !has(",@");
    if (has("password=") || has("pwd=") || has("://") ||
        (is_host_name && value.find_first_of("=;@") != std::string::npos))
      return url_mistake(
          fmt::format("the value of {} holds further options; it may be empty, or lack the space "
                      "or & that ends it",
                      key));
  }
  return std::nullopt;
}

} // namespace

base::result<libpq_options, std::string> parse_postgres_url(std::string const& url) {
  if (auto const wrong = find_wrong_form(url)) return *wrong;
  char* error = nullptr;
  auto* const parsed = os::libpq().PQconninfoParse(url.c_str(), &error);
  std::string const message = error != nullptr ? error : "";
  os::libpq().PQfreemem(error);
  if (parsed == nullptr) return base::to_valid_utf8(describe_parse_error(message, url));
  auto options = take_options(parsed, false);
  if (auto const wrong = find_swallowed_option(options)) return *wrong;
  return options;
}

libpq_options libpq_defaults() { return take_options(os::libpq().PQconndefaults(), true); }

std::string value_in(libpq_options const& options, char const* key) {
  auto const found = options.find(key);
  return found == options.end() ? std::string() : found->second;
}

} // namespace remora::io
