// The exception for data that Erlang has no term for.
#pragma once

#include <stdexcept>

namespace remora::etf {

// Thrown where such a term would be built, so that it never reaches a peer, which would close the connection.
class invalid_term : public std::invalid_argument {
public:
  using std::invalid_argument::invalid_argument;
};

} // namespace remora::etf
