// The settings with which later releases of libpq protect a login. An earlier one, such as that of the static program, ignores
// them and connects all the same. So each is either translated, or named in a warning on standard error.
#pragma once

#include "io/postgres_url_syntax.hpp"

namespace remora::io {

// Returns the given options, with what this libpq needs to be as strict. `effective` includes the defaults.
base::result<libpq_options, std::string> with_later_security(libpq_options given,
                                                             libpq_options const& effective);

} // namespace remora::io
