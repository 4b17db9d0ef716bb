#include "cli/migrate.hpp"

#include "cli/exit_code.hpp"
#include "cli/log.hpp"
#include "cli/output.hpp"
#include "cli/settings.hpp"
#include "cli/shipped_sql.hpp"
#include "io/postgres.hpp"
#include "raft/types.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <chrono>
#include <string_view>

namespace remora::cli {

namespace {

constexpr auto migration_time = std::chrono::seconds(30);

// A dollar sign could end the quotes around the whole script.
std::string sql_literal(std::string_view text) {
  std::string out = "E'";
  for (char const c : text)
    out += c == '\'' || c == '\\' || c == '$' ? fmt::format("\\x{:02x}", int{c}) : std::string(1, c);
  return out + "'";
}

// to_regclass() could answer from what its session has cached before it waited for the lock.
std::string table_exists(std::string_view name) {
  return fmt::format("EXISTS (SELECT FROM pg_class WHERE relname = '{}' AND pg_table_is_visible(oid))", name);
}

// A block returns nothing, so it leaves its lines in a setting of the transaction.
std::string report_step(std::string const& line) {
  return fmt::format(
      "PERFORM set_config('remora.steps', concat(current_setting('remora.steps', true), {}, chr(10)), true);",
      sql_literal(line));
}

std::string apply_unless(std::string const& condition, std::string_view file, std::string const& name) {
  return fmt::format("\nIF NOT {} THEN\nfile := $file$\n{}$file$;\nEXECUTE file;\napplied := applied || "
                     "file;\n{}\nEND IF;\n",
                     condition, file, report_step("applied " + name));
}

std::string lease_steps(std::string const& name) {
  constexpr std::string_view first_row = R"(
IF EXISTS (SELECT FROM pg_trigger
           WHERE tgrelid = to_regclass('remora_leases') AND tgname = 'remora_record_lease_name') THEN
  INSERT INTO remora_leases (name, version, holder, term, duration_ms, is_released, has_horizon, written_at)
  SELECT {0}, random()::text, '', 1, {1}, true, false, now()
  WHERE NOT EXISTS (SELECT FROM remora_lease_names WHERE name = {0})
  ON CONFLICT DO NOTHING;
  IF FOUND THEN
    {2}
  END IF;
END IF;
)";
  return apply_unless(table_exists("remora_leases"), fmt::format("{}", fmt::join(lease_sql(), "\n")),
                      "the tables of leases") +
         fmt::format(first_row, sql_literal(name), base::ms_of(raft::options{}.kubernetes_lease_duration),
                     report_step("created the lease " + name));
}

std::string durable_steps() {
  auto const files = durable_sql();
  auto out = apply_unless(table_exists("remora_durable_schema"), files.front(), "durable schema 1");
  for (std::size_t version = 2; version <= files.size(); ++version)
    out += apply_unless(fmt::format("EXISTS (SELECT FROM remora_durable_schema WHERE version = {})", version),
                        files[version - 1], fmt::format("durable schema {}", version));
  return out;
}

constexpr std::string_view prologue = R"(DECLARE
  file text;
  applied text := '';
  old_tables oid[];
  old_routines oid[];
  everybody text;
  created record;
  grantee record;
BEGIN
PERFORM pg_advisory_xact_lock(hashtextextended('remora migrate', 0));
old_tables := ARRAY(SELECT oid FROM pg_class WHERE relname ~ '^remora_');
old_routines := ARRAY(SELECT oid FROM pg_proc WHERE proname ~ '^remora_');
)";

// The files never change, so this sets the rights of what they have created. An object must be both new and named in them,
// because another session can create one meanwhile. A function that they replace keeps its oid, and so its rights.
constexpr std::string_view rights_step = R"(
-- Default privileges can publish new objects. Supabase's web API runs as anon and authenticated.
everybody := array_to_string('PUBLIC'::text || ARRAY(
  SELECT rolname::text FROM pg_roles WHERE rolname IN ('anon', 'authenticated') AND rolname <> current_user), ', ');

FOR created IN
  WITH tables AS (
    SELECT oid FROM pg_class WHERE relname ~ '^remora_' AND oid <> ALL (old_tables) AND relkind = 'r'
      AND relname = ANY (regexp_split_to_array(applied, '[^a-z0-9_]+')::name[]))
  SELECT oid::regclass AS name FROM tables
  UNION
  SELECT objid FROM tables JOIN pg_depend ON refobjid = tables.oid JOIN pg_class ON pg_class.oid = objid
  WHERE classid = 'pg_class'::regclass AND refclassid = classid AND relkind = 'S'
LOOP
  EXECUTE format('REVOKE ALL ON %s FROM %s', created.name, everybody);
END LOOP;

FOR created IN
  SELECT oid::regprocedure AS name, proname ~ '^remora_durable_' AS is_durable
  FROM pg_proc WHERE proname ~ '^remora_' AND oid <> ALL (old_routines)
    AND proname = ANY (regexp_split_to_array(applied, '[^a-z0-9_]+')::name[])
LOOP
  EXECUTE format('REVOKE ALL ON ROUTINE %s FROM %s', created.name, everybody);
  CONTINUE WHEN NOT created.is_durable;

  -- These routines run with their caller's rights, and each role that uses the entities needs them.
  -- A login that the table does not list may write it through PUBLIC or pg_write_all_data.
  FOR grantee IN
    SELECT role.oid, rolname, is_listed FROM pg_roles AS role, pg_class AS entities,
      LATERAL (SELECT role.oid = relowner
                   OR role.oid IN (SELECT acl.grantee FROM aclexplode(relacl) AS acl)) AS acl (is_listed)
    WHERE entities.oid = to_regclass('remora_durable_entities')
      AND rolname NOT IN ('anon', 'authenticated')
      AND (is_listed OR rolcanlogin AND has_table_privilege(role.oid, entities.oid, 'UPDATE'))
    ORDER BY is_listed DESC
  LOOP
    IF grantee.is_listed OR NOT has_function_privilege(grantee.oid, created.name, 'EXECUTE') THEN
      EXECUTE format('GRANT EXECUTE ON ROUTINE %s TO %I', created.name, grantee.rolname);
    END IF;
  END LOOP;
END LOOP;
)";

// It is one statement, so it is atomic in any tool, and needs no session behind a pooler.
std::string migration_script(migrate_options const& wanted) {
  return fmt::format("-- Made by `remora migrate --print`. It applies only what the database lacks.\n"
                     "DO $migration$ {}{}{}{}END $migration$;\n",
                     prologue, wanted.lease.empty() ? "" : lease_steps(wanted.lease),
                     wanted.durable ? durable_steps() : "", rights_step);
}

// Only at this isolation level does the second of two runs see what the first has done. Its first row has the steps, and
// a second one says that the lease has no row.
std::string migration_transaction(migrate_options const& wanted) {
  auto const check =
      fmt::format("SELECT 'missing' WHERE NOT EXISTS (SELECT FROM remora_leases WHERE name = {});",
                  sql_literal(wanted.lease));
  return fmt::format("BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL statement_timeout = {};\n{}"
                     "SELECT concat(current_setting('remora.steps', true)); {} COMMIT",
                     base::ms_of(migration_time - std::chrono::seconds(5)), migration_script(wanted),
                     wanted.lease.empty() ? "" : check);
}

} // namespace

int migrate(migrate_options const& wanted) {
  auto const fail = [](exit_code code, std::string const& why) {
    complain(why);
    return code;
  };
  if (wanted.lease.empty() && !wanted.durable)
    return fail(exit_usage, "say what the application uses: --lease NAME, --durable, or both");
  if (auto const wrong = find_wrong_lease_name(wanted.lease)) return fail(exit_usage, "--lease " + *wrong);
  raft::options election;
  election.postgres_lease = wanted.lease;
  if (auto const wrong = raft::find_wrong(election)) return fail(exit_usage, "--lease " + wrong->text);
  if (wanted.print) {
    write_output(migration_script(wanted));
    return exit_ok;
  }
  auto const url = postgres_url_of_environment();
  if (url.empty()) return fail(exit_usage, "set DATABASE_URL or REMORA_POSTGRES_URL to the database's URL");
  if (auto const wrong = io::find_wrong_postgres_url(url)) return fail(exit_usage, *wrong);

  io::asio::io_context context;
  io::postgres_pool database(context, url);
  hosts::sql_result result;
  database.run({.sql = migration_transaction(wanted), .timeout = migration_time},
               [&](hosts::sql_result answer) {
                 result = std::move(answer);
                 context.stop();
               });
  context.run();
  if (!result.error.empty()) return fail(exit_failed, "the migration failed: " + result.error);
  write_output("the schema is up to date\n" + result.rows.at(0));
  if (result.rows.size() > 1)
    write_output(
        fmt::format("the lease {} has no row, which may have been deleted under a running holder, so "
                    "its next start waits about 20 s\n",
                    wanted.lease));
  return exit_ok;
}

} // namespace remora::cli
