// The functions of libpq. The static program contains them. Any other loads the library at its first use, so a machine
// without PostgreSQL does not need it.
#pragma once

#include <libpq-fe.h>

#include <string>

// clang-format off
#define REMORA_LIBPQ_FUNCTIONS(EACH) \
  EACH(PQclear) EACH(PQconndefaults) EACH(PQconnectPoll) EACH(PQconnectStart) EACH(PQconninfoFree) \
  EACH(PQconninfoParse) EACH(PQconsumeInput) EACH(PQerrorMessage) EACH(PQfinish) EACH(PQflush) EACH(PQfreemem) \
  EACH(PQgetResult) EACH(PQgetisnull) EACH(PQgetvalue) EACH(PQisBusy) EACH(PQnfields) EACH(PQntuples) \
  EACH(PQping) EACH(PQresultErrorField) EACH(PQresultErrorMessage) EACH(PQresultStatus) EACH(PQsendQuery) \
  EACH(PQsendQueryParams) EACH(PQsetNoticeProcessor) EACH(PQsetnonblocking) EACH(PQsocket) EACH(PQsslStruct) \
  EACH(PQstatus) EACH(PQbackendPID) EACH(PQlibVersion) EACH(PQtransactionStatus)
// clang-format on

namespace remora::os {

struct libpq_functions {
// NOLINTNEXTLINE(bugprone-macro-parentheses): the argument is a member's name.
#define REMORA_DECLARE(name) decltype(&::name) name = nullptr;
  REMORA_LIBPQ_FUNCTIONS(REMORA_DECLARE)
#undef REMORA_DECLARE
  std::string problem; // Unless it is empty, no function may be called.
};

libpq_functions const& libpq();

} // namespace remora::os
