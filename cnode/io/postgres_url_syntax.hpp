// Has libpq split a URL, or a string of keywords, into its options, and names the usual mistakes. libpq's own messages quote the
// URL, and a mistake can make a part of the password look like any other part. So no message has text that could be one.
#pragma once

#include "base/result.hpp"

#include <map>
#include <string>

namespace remora::io {

using libpq_options = std::map<std::string, std::string>;

inline constexpr char const* malformed_postgres_url =
    "the URL is malformed; write postgres://USER:PASSWORD@HOST:PORT/DATABASE, and percent-encode any @, /, ? "
    "or % in its parts";

base::result<libpq_options, std::string> parse_postgres_url(std::string const& url);

// It has every keyword that this libpq knows. The values come from PGHOST and its like, and from PGSERVICE.
libpq_options libpq_defaults();

std::string value_in(libpq_options const& options, char const* key); // It is empty if there is none.

} // namespace remora::io
