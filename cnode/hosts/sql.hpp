// A statement for PostgreSQL, and its result.
#pragma once

#include "base/time.hpp"

#include <string>
#include <vector>

namespace remora::hosts {

struct sql_statement {
  std::string sql; // Without parameters it may be several statements.
  std::vector<std::string> parameters{};
  base::duration timeout{}; // It includes the wait for a connection, and the login.
  bool needs_new_connection = false;
  // The timeout begins again with the statement itself, and whenever data moves. A large one then survives a slow link.
  bool times_only_silence = false;
};

struct sql_result {
  std::vector<std::string> rows{}; // Each has one column.
  std::string error{};             // One of the server ends with "(SQLSTATE 40001)" or the like.
  std::string sqlstate{};          // It is empty unless the server has refused the statement.
};

} // namespace remora::hosts
