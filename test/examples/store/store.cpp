// SQLite and zlib as a native service. `store --describe gleam` prints the module that calls it.
#include <remora.hpp>

#include <sqlite3.h>
#include <zlib.h>

#include <mutex>

using value = std::variant<std::monostate, std::int64_t, double, std::string>;
REMORA_VARIANT(value)
using row = std::map<std::string, value>;

struct zip_options {
  std::optional<int> level;
};
REMORA_MAP(zip_options, level)

std::vector<row> query(sqlite3* db, std::string const& sql, std::vector<value> const& parameters) {
  sqlite3_stmt* s = nullptr;
  if (sqlite3_prepare_v2(db, sql.c_str(), -1, &s, nullptr) != 0) throw std::runtime_error(sqlite3_errmsg(db));
  std::unique_ptr<sqlite3_stmt, decltype(&sqlite3_finalize)> const finalize(s, sqlite3_finalize);
  for (int i = 1; auto const& p : parameters) {
    if (auto const* n = std::get_if<std::int64_t>(&p)) sqlite3_bind_int64(s, i, *n);
    if (auto const* x = std::get_if<double>(&p)) sqlite3_bind_double(s, i, *x);
    if (auto const* t = std::get_if<std::string>(&p)) sqlite3_bind_text(s, i, t->data(), -1, nullptr);
    ++i;
  }
  std::vector<row> rows;
  while (sqlite3_step(s) == SQLITE_ROW) {
    auto& next = rows.emplace_back();
    for (int c = 0; c < sqlite3_column_count(s); ++c) {
      auto& cell = next[sqlite3_column_name(s, c)];
      switch (sqlite3_column_type(s, c)) {
      case SQLITE_NULL: break;
      case SQLITE_INTEGER: cell = std::int64_t{sqlite3_column_int64(s, c)}; break;
      case SQLITE_FLOAT: cell = sqlite3_column_double(s, c); break;
      default: cell = reinterpret_cast<char const*>(sqlite3_column_text(s, c));
      }
    }
  }
  if (sqlite3_reset(s) != SQLITE_OK) throw std::runtime_error(sqlite3_errmsg(db));
  return rows;
}

std::vector<std::byte> zip(std::span<std::uint8_t const> data, zip_options options) {
  uLongf size = compressBound(data.size());
  std::vector<std::byte> out(size);
  int const status = compress2(reinterpret_cast<Bytef*>(out.data()), &size, data.data(), data.size(),
                               options.level.value_or(6));
  if (status != Z_OK) throw std::runtime_error(zError(status));
  out.resize(size);
  return out;
}

int main(int argc, char** argv) {
  sqlite3* db = nullptr;
  sqlite3_open(":memory:", &db);
  std::mutex in_use;
  return remora::run_service(argc, argv, [&](remora::runtime& node) {
    node.functions().add_blocking("store", "zip", zip);
    node.functions().add_blocking("store", "query", [&](std::string const& sql, std::vector<value> const& p) {
      std::lock_guard const hold(in_use);
      return query(db, sql, p);
    });
  });
}
