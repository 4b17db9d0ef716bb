-- Schema 3 of remora_durable. Apply it once after 2.sql, in one transaction. Only sends need it, and
-- older nodes keep working. This file never changes: a later release adds 4.sql.

-- As in 2.sql, calls must not queue behind a change that waits. No row is rewritten.
SET LOCAL lock_timeout = '2s';
ALTER TABLE remora_durable_entities ADD sends bytea; -- The term of outbox.gleam.
SET LOCAL lock_timeout TO DEFAULT;

-- A send has a ticket from its sender's commit until its receiver's, or until it is discarded.
CREATE TABLE remora_durable_tickets (id bytea PRIMARY KEY);

CREATE FUNCTION remora_durable_may_send() RETURNS boolean LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN (SELECT bool_and(has_table_privilege('remora_durable_tickets', needed))
          FROM unnest(ARRAY['SELECT', 'INSERT', 'UPDATE', 'DELETE']) AS needed);
END $$;

-- As in 2.sql, with the sends for a node that asks for them and may use the tickets.
CREATE OR REPLACE FUNCTION remora_durable_claim_all(of_kind text, requests jsonb) RETURNS SETOF text
LANGUAGE plpgsql SET enable_seqscan = off AS $$
DECLARE
  request record;
  entity remora_durable_entities;
  fence bigint;
  may_send boolean := remora_durable_may_send();
BEGIN
  FOR request IN
    SELECT * FROM jsonb_to_recordset(requests)
      AS (key bytea, token bigint, shard integer, is_standalone boolean, reads_sends boolean)
  LOOP
    SELECT * INTO entity FROM remora_durable_entities
    WHERE kind = of_kind AND key = request.key FOR UPDATE SKIP LOCKED;
    fence := CASE WHEN request.is_standalone THEN entity.token
                  ELSE least(entity.token, entity.cluster_token) END;

    IF NOT FOUND THEN
      INSERT INTO remora_durable_entities (kind, key, token, expires_at, shard, cluster_token)
      SELECT of_kind, request.key, request.token, remora_durable_now() + 3600000, request.shard,
             CASE WHEN request.is_standalone THEN 0 END
      WHERE NOT EXISTS (SELECT FROM remora_durable_entities
                        WHERE kind = of_kind AND key = request.key)
      ON CONFLICT DO NOTHING RETURNING * INTO entity;
    ELSIF fence <= request.token THEN
      UPDATE remora_durable_entities
      SET token = request.token, claim = DEFAULT, shard = coalesce(request.shard, shard),
          cluster_token = CASE WHEN request.is_standalone THEN least(token, cluster_token) END,
          has_standalone_timers = request.is_standalone AND has_standalone_timers
      WHERE kind = of_kind AND key = request.key RETURNING * INTO entity;
    END IF;

    RETURN NEXT CASE
      WHEN entity.token IS NULL THEN 'locked'
      WHEN fence > request.token THEN 'fenced ' || fence
      ELSE concat_ws(' ', 'claimed', entity.claim, entity.revision,
                     coalesce(encode(entity.state, 'hex'), '-'),
                     coalesce(encode(entity.timers, 'hex'), '-'),
                     CASE WHEN request.shard IS NOT NULL
                          THEN coalesce(encode(entity.labels, 'hex'), '-') END,
                     CASE WHEN request.reads_sends AND may_send
                          THEN coalesce(encode(entity.sends, 'hex'), '-') END)
    END;
  END LOOP;
END $$;

-- As in 2.sql, with sends and tickets. An older node does not see a row's sends, so the row then
-- stays due, and does not expire, until a newer one owns it. Only a request with tickets uses their
-- table, so a role needs no rights on it before it sends.
CREATE OR REPLACE FUNCTION remora_durable_commit_all(of_kind text, requests jsonb) RETURNS SETOF text
LANGUAGE plpgsql SET enable_seqscan = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
  request record;
  receipts remora_durable_replies[] := '{}';
  spent text;
  now_ms bigint := remora_durable_now();
BEGIN
  FOR request IN
    SELECT *, (SELECT string_agg(concat_ws(':', encode(id, 'hex'), encode(reply, 'hex'),
                                           CASE WHEN item.reply_labels IS NOT NULL
                                                THEN encode(coalesce(stored.labels, ''), 'hex') END),
                                 ' ')
               FROM remora_durable_replies AS stored
               WHERE id = ANY (item.ids) AND key = item.key AND kind = of_kind) AS known
    FROM jsonb_to_recordset(requests) AS item (
      key bytea, token bigint, claim bigint, revision bigint, state bytea, labels bytea,
      timers bytea, wake_at bigint, is_empty boolean,
      ids bytea[], replies bytea[], reply_labels bytea[], retentions bigint[],
      has_sends boolean, sends bytea, issued bytea[], received bytea[], settled bytea[])
  LOOP
    IF request.known IS NOT NULL THEN
      RETURN NEXT 'known ' || request.known;
      CONTINUE;
    END IF;

    IF request.has_sends IS FALSE AND remora_durable_may_send() THEN
      RETURN NEXT 'stale';
      CONTINUE;
    END IF;

    IF request.settled <> '{}' THEN
      IF EXISTS (SELECT FROM remora_durable_tickets WHERE id = ANY (request.settled)) THEN
        RETURN NEXT 'stale';
        CONTINUE;
      END IF;
    END IF;

    IF request.received <> '{}' THEN
      SELECT string_agg(encode(ticket, 'hex'), ' ') INTO spent FROM unnest(request.received) AS ticket
      WHERE NOT EXISTS (SELECT FROM remora_durable_tickets WHERE id = ticket FOR UPDATE);
      IF spent IS NOT NULL THEN
        RETURN NEXT 'spent ' || spent;
        CONTINUE;
      END IF;
    END IF;

    UPDATE remora_durable_entities
    SET revision = revision + 1,
        state = nullif(coalesce(request.state, state), ''),
        labels = CASE WHEN request.state IS NULL THEN labels ELSE nullif(request.labels, '') END,
        timers = nullif(coalesce(request.timers, timers), ''),
        has_standalone_timers =
          cluster_token IS NOT NULL AND (has_standalone_timers OR timers IS NULL),
        sends = nullif(coalesce(request.sends, sends), ''),
        wake_at = CASE WHEN request.has_sends OR sends IS NULL THEN request.wake_at
                       ELSE least(request.wake_at, now_ms + 3000) END,
        expires_at = CASE WHEN request.is_empty AND (request.has_sends OR sends IS NULL)
                          THEN now_ms + 3600000 END
    WHERE ctid = (SELECT ctid FROM remora_durable_entities
                  WHERE kind = of_kind AND key = request.key AND token = request.token
                    AND claim = request.claim AND revision = request.revision
                  FOR UPDATE SKIP LOCKED);
    IF NOT FOUND THEN
      RETURN NEXT 'stale';
      CONTINUE;
    END IF;

    IF request.received <> '{}' THEN
      DELETE FROM remora_durable_tickets WHERE id = ANY (request.received);
    END IF;
    IF request.issued <> '{}' THEN
      INSERT INTO remora_durable_tickets SELECT unnest(request.issued);
    END IF;

    FOR i IN 1 .. cardinality(request.ids) LOOP
      receipts := array_append(receipts, ROW(
        of_kind, request.key, request.ids[i], request.replies[i], now_ms + request.retentions[i],
        nullif(request.reply_labels[i], ''))::remora_durable_replies);
    END LOOP;
    RETURN NEXT 'committed';
  END LOOP;

  INSERT INTO remora_durable_replies SELECT * FROM unnest(receipts) WHERE reply IS NOT NULL;
END $$;

-- Says for each request whether its ticket is spent, or else whether its version is current.
CREATE FUNCTION remora_durable_verify(of_kind text, requests jsonb) RETURNS SETOF text
LANGUAGE plpgsql SET enable_seqscan = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
  request record;
BEGIN
  IF pg_is_in_recovery() THEN
    RAISE read_only_sql_transaction USING MESSAGE = 'a standby may lack the latest commits';
  END IF;
  FOR request IN
    SELECT * FROM jsonb_to_recordset(requests)
      AS (id bytea, key bytea, token bigint, claim bigint, revision bigint)
  LOOP
    IF request.id IS NOT NULL THEN
      RETURN NEXT (NOT EXISTS (SELECT FROM remora_durable_tickets WHERE id = request.id))::text;
    ELSE
      RETURN NEXT EXISTS (SELECT FROM remora_durable_entities
                          WHERE kind = of_kind AND key = request.key AND token = request.token
                            AND claim = request.claim AND revision = request.revision)::text;
    END IF;
  END LOOP;
END $$;

CREATE FUNCTION remora_durable_spend(ticket bytea) RETURNS SETOF text
LANGUAGE plpgsql SET enable_seqscan = off AS $$
BEGIN
  DELETE FROM remora_durable_tickets WHERE id = ticket;
  RETURN NEXT FOUND::text;
END $$;

CREATE FUNCTION remora_durable_read_all(of_kind text, of_key bytea) RETURNS SETOF text
LANGUAGE plpgsql SET enable_seqscan = off AS $$
BEGIN
  RETURN NEXT coalesce(
    (SELECT array_to_string(ARRAY[encode(state, 'hex'), encode(timers, 'hex'),
                                  encode(labels, 'hex'), encode(sends, 'hex')], ' ', '-')
     FROM remora_durable_entities WHERE kind = of_kind AND key = of_key),
    '- - - -');
END $$;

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
