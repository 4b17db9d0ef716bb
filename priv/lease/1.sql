-- Schema 1 of remora's lease in PostgreSQL. Apply it once. This file never changes: a later release
-- adds 2.sql, which only adds to it, so that nodes of both releases can share the table.
-- The application's role needs SELECT, INSERT and UPDATE.
CREATE TABLE remora_leases (
  name            text PRIMARY KEY, -- Each application has one row.
  version         text NOT NULL CHECK (version <> ''), -- Each write stores a new, random one.
  holder          text NOT NULL,    -- COMPANION_INSTANCE, or empty.
  term            bigint NOT NULL CHECK (term >= 0), -- Fencing tokens are made from it.
  duration_ms     integer NOT NULL, -- Others take over when the row is unchanged for so long.
  is_released     boolean NOT NULL, -- The holder itself has emptied holder.
  has_horizon     boolean NOT NULL, -- Entities still had their longer leases at the release.
  silent_sessions numeric[],        -- If it is set, all other sessions may renew by reading.
  written_at      timestamptz NOT NULL -- It is for people. No node interprets it.
);
