// Whether a spare connection may stay open. A client that the server refuses cannot tell the others, so they ask the server.
#pragma once

#include "hosts/sql.hpp"
#include "io/postgres_connection.hpp"

namespace remora::io {

class postgres_room {
public:
  static hosts::sql_statement question();

  // An error counts as a no.
  bool has_room(postgres_connection const& asked, hosts::sql_result const& answer);

private:
  bool shares_backends_ = false;
};

} // namespace remora::io
