// `remora migrate` applies the SQL of the lease and of durable entities, or prints it.
#pragma once

#include <string>

namespace remora::cli {

struct migrate_options {
  std::string lease; // It is empty if the application has none.
  bool durable = false;
  bool print = false;
};

int migrate(migrate_options const& wanted);

} // namespace remora::cli
