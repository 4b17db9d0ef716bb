-- Schema 3 of remora_durable. Apply it once after 2.sql, in one transaction. No node needs it to
-- start, it changes no table, and older nodes keep working. This file never changes: a later release
-- adds 4.sql.

-- As in 2.sql, but only a wait for another transaction's row is a conflict. The short timeout also
-- ends other waits, such as that for the lock with which a table grows. Such a request runs again,
-- and may wait for as long as any statement.
CREATE OR REPLACE FUNCTION remora_durable_without_waiting(
  is_commit boolean, of_kind text, requests jsonb)
RETURNS text[] LANGUAGE plpgsql SET lock_timeout = '5ms' AS $$
DECLARE
  context text;
BEGIN
  FOR attempt IN 1 .. 2 LOOP
    BEGIN
      IF is_commit THEN
        RETURN ARRAY(SELECT remora_durable_commit_all(of_kind, requests));
      END IF;
      RETURN ARRAY(SELECT remora_durable_claim_all(of_kind, requests));
    EXCEPTION WHEN lock_not_available THEN
      IF jsonb_array_length(requests) > 1 THEN
        RETURN ARRAY(
          SELECT (remora_durable_without_waiting(is_commit, of_kind, jsonb_build_array(request)))[1]
          FROM jsonb_array_elements(requests) AS request);
      END IF;

      -- After a wait for a row, the context begins with that row's ctid, in any language.
      GET STACKED DIAGNOSTICS context = PG_EXCEPTION_CONTEXT;
      IF split_part(context, chr(10), 1) ~ '[0-9], ?[0-9]' THEN
        RETURN ARRAY[CASE WHEN is_commit THEN 'stale' ELSE 'locked' END];
      ELSIF attempt = 2 THEN
        RAISE;
      END IF;
      PERFORM set_config('lock_timeout', '2s', true);
    END;
  END LOOP;
END $$;

-- Runs a statement as read committed, with the caller's rights, and returns its rows, each after a
-- comma. Row locks and versions protect the data. A stricter level only makes commits to unrelated
-- keys fail each other, because their ids share a page of an index. A function cannot choose its
-- level, but a procedure can begin a new transaction.
CREATE PROCEDURE remora_durable_read_committed(statement text, parameters text[], INOUT lines text)
LANGUAGE plpgsql AS $$
BEGIN
  COMMIT;
  SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
  EXECUTE format('SELECT array_to_string(%L::text || ARRAY(%s), %L)', '', statement, ',') INTO lines
  USING parameters[1], parameters[2], parameters[3], parameters[4], parameters[5], parameters[6],
        parameters[7];
END $$;

INSERT INTO remora_durable_schema VALUES (3);
