-- Schema 2 of remora_durable. Apply it once after 1.sql, in one transaction, before you upgrade the
-- nodes. Nodes of schema 1 keep working. This file never changes: a later release adds 3.sql.

-- Every call would queue behind a change that waits for a long reader, such as a backup. The limit
-- is above the second after which a running autovacuum makes way.
SET LOCAL lock_timeout = '2s';

-- Running commits lock the tables in this order too. No row is rewritten.
--
-- Labels are the term [{Constructor, [Label]}], with the order of the fields of the records in the
-- reply or state. NULL means that it is unknown. A timer has its labels in an optional field.
ALTER TABLE remora_durable_replies ADD labels bytea;
ALTER TABLE remora_durable_entities
  ADD labels bytea,
  ADD shard integer,        -- Its owner takes the timers. Nodes of schema 1 leave it NULL.
  ADD cluster_token bigint, -- While the token is a standalone VM's, this one fences clusters.
  ADD has_standalone_timers boolean; -- A standalone VM has set them all, or no cluster took them.

SET LOCAL lock_timeout TO DEFAULT;

-- Each statement selects from this function, which returns a row if the version is listed. Its
-- settings last until the transaction ends, and tables are named only inside functions, so that no
-- lock is awaited before it has run.
--
-- A lane is a sender with one statement at a time. If the lane is taken, the sender has given up
-- on that statement, which would otherwise keep its connection and its locks.
CREATE FUNCTION remora_durable_begin(needed integer, lane text) RETURNS SETOF integer
LANGUAGE plpgsql ROWS 1 AS $$
DECLARE
  lane_lock bigint := hashtextextended('remora_durable ' || nullif(lane, ''), 0);
BEGIN
  PERFORM set_config('lock_timeout', '2s', true);
  IF current_setting('synchronous_commit') = 'off' THEN
    PERFORM set_config('synchronous_commit', 'on', true);
  END IF;

  IF NOT pg_try_advisory_xact_lock(lane_lock) THEN
    PERFORM pg_sleep(0.1); -- A statement that has failed reports that before it unlocks.
    PERFORM pg_terminate_backend(pid) FROM pg_locks
    WHERE locktype = 'advisory' AND objsubid = 1
      AND (classid::bigint << 32 | objid::bigint) = lane_lock
      AND database = (SELECT oid FROM pg_database WHERE datname = current_database());
    PERFORM pg_advisory_xact_lock(lane_lock);
  END IF;

  RETURN QUERY SELECT version FROM remora_durable_schema WHERE version = needed;
END $$;

-- The next two functions return one line for each request, in order, as their namesakes in 1.sql
-- did. Requests of schema 1 lack the new fields, and get their answers without labels.

CREATE FUNCTION remora_durable_claim_all(of_kind text, requests jsonb) RETURNS SETOF text
LANGUAGE plpgsql SET enable_seqscan = off AS $$
DECLARE
  request record;
  entity remora_durable_entities;
  fence bigint;
BEGIN
  FOR request IN
    SELECT * FROM jsonb_to_recordset(requests)
      AS (key bytea, token bigint, shard integer, is_standalone boolean)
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
                          THEN coalesce(encode(entity.labels, 'hex'), '-') END)
    END;
  END LOOP;
END $$;

-- Labels are replaced with their state, so a node of schema 1 removes them.
CREATE FUNCTION remora_durable_commit_all(of_kind text, requests jsonb) RETURNS SETOF text
LANGUAGE plpgsql SET enable_seqscan = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
  request record;
  receipts remora_durable_replies[] := '{}';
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
      ids bytea[], replies bytea[], reply_labels bytea[], retentions bigint[])
  LOOP
    IF request.known IS NOT NULL THEN
      RETURN NEXT 'known ' || request.known;
      CONTINUE;
    END IF;

    UPDATE remora_durable_entities
    SET revision = revision + 1,
        state = nullif(coalesce(request.state, state), ''),
        labels = CASE WHEN request.state IS NULL THEN labels ELSE nullif(request.labels, '') END,
        timers = nullif(coalesce(request.timers, timers), ''),
        has_standalone_timers =
          cluster_token IS NOT NULL AND (has_standalone_timers OR timers IS NULL),
        wake_at = request.wake_at,
        expires_at = CASE WHEN request.is_empty THEN now_ms + 3600000 END
    WHERE ctid = (SELECT ctid FROM remora_durable_entities
                  WHERE kind = of_kind AND key = request.key AND token = request.token
                    AND claim = request.claim AND revision = request.revision
                  FOR UPDATE SKIP LOCKED);
    IF NOT FOUND THEN
      RETURN NEXT 'stale';
      CONTINUE;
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

-- An insert cannot skip a row that an open transaction has inserted too. So a batch that has to
-- wait is undone, and its requests run one by one, which fails only the key that is held up.
CREATE FUNCTION remora_durable_without_waiting(is_commit boolean, of_kind text, requests jsonb)
RETURNS text[] LANGUAGE plpgsql SET lock_timeout = '5ms' AS $$
BEGIN
  IF is_commit THEN
    RETURN ARRAY(SELECT remora_durable_commit_all(of_kind, requests));
  END IF;
  RETURN ARRAY(SELECT remora_durable_claim_all(of_kind, requests));
EXCEPTION WHEN lock_not_available THEN
  IF jsonb_array_length(requests) = 1 THEN
    RETURN ARRAY[CASE WHEN is_commit THEN 'stale' ELSE 'locked' END];
  END IF;
  RETURN ARRAY(
    SELECT (remora_durable_without_waiting(is_commit, of_kind, jsonb_build_array(request)))[1]
    FROM jsonb_array_elements(requests) AS request);
END $$;

-- The tables are locked first, because a wait for them is not the fault of any key.

CREATE OR REPLACE FUNCTION remora_durable_claim(of_kind text, requests jsonb) RETURNS SETOF text
LANGUAGE plpgsql AS $$
BEGIN
  LOCK remora_durable_entities IN ROW EXCLUSIVE MODE;
  RETURN QUERY SELECT unnest(remora_durable_without_waiting(false, of_kind, requests));
END $$;

CREATE OR REPLACE FUNCTION remora_durable_commit(of_kind text, requests jsonb) RETURNS SETOF text
LANGUAGE plpgsql AS $$
BEGIN
  LOCK remora_durable_replies, remora_durable_entities IN ROW EXCLUSIVE MODE;
  RETURN QUERY SELECT unnest(remora_durable_without_waiting(true, of_kind, requests));
END $$;

-- Returns the keys of these shards whose timers are near, each with its delay, and postpones their
-- next delivery. A key without a shard comes without a delay, for remora_durable_set_shards. A
-- standalone VM takes a cluster's timer only if no cluster has taken it in time. A few keys that
-- cannot be taken, although they are long due, come with the word 'overdue'.
CREATE FUNCTION remora_durable_take_due(
  of_kind text, shards integer[], is_standalone boolean,
  lookahead bigint, redelivery bigint, at_most bigint) RETURNS SETOF text
LANGUAGE plpgsql SET enable_seqscan = off AS $$
DECLARE
  now_ms bigint := remora_durable_now();
BEGIN
  RETURN QUERY
  WITH due AS MATERIALIZED (
    SELECT ctid, key, shard, wake_at FROM remora_durable_entities
    WHERE kind = of_kind AND wake_at <= now_ms + lookahead
      AND (shard = ANY (shards) OR shard IS NULL)
      AND (NOT is_standalone OR has_standalone_timers OR wake_at <= now_ms - redelivery)
    ORDER BY wake_at LIMIT at_most FOR UPDATE SKIP LOCKED),
  postponed AS (
    UPDATE remora_durable_entities
    SET wake_at = now_ms + redelivery, has_standalone_timers = is_standalone
    WHERE ctid = ANY (ARRAY(SELECT ctid FROM due WHERE shard IS NOT NULL)))
  SELECT concat_ws(' ', encode(key, 'hex'), CASE WHEN shard IS NOT NULL THEN wake_at - now_ms END)
  FROM due
  UNION ALL (
    SELECT encode(key, 'hex') || ' overdue' FROM remora_durable_entities
    WHERE kind = of_kind AND wake_at <= now_ms - 5000 AND (shard = ANY (shards) OR shard IS NULL)
      AND key NOT IN (SELECT key FROM due)
    ORDER BY wake_at LIMIT 10);
END $$;

CREATE FUNCTION remora_durable_set_shards(of_kind text, requests jsonb) RETURNS SETOF text
LANGUAGE plpgsql SET enable_seqscan = off AS $$
DECLARE
  request record;
BEGIN
  FOR request IN SELECT * FROM jsonb_to_recordset(requests) AS (key bytea, shard integer) LOOP
    UPDATE remora_durable_entities SET shard = request.shard
    WHERE ctid = (SELECT ctid FROM remora_durable_entities
                  WHERE kind = of_kind AND key = request.key AND shard IS NULL
                  FOR UPDATE SKIP LOCKED);
  END LOOP;
END $$;

-- Returns how many replies and rows it has removed. An empty row can go although it has a token,
-- because no claim ever recurs.
CREATE FUNCTION remora_durable_sweep(at_most bigint) RETURNS SETOF text
LANGUAGE plpgsql SET enable_seqscan = off AS $$
BEGIN
  RETURN QUERY
  WITH replies AS (
    DELETE FROM remora_durable_replies WHERE ctid = ANY (ARRAY(
      SELECT ctid FROM remora_durable_replies WHERE expires_at < remora_durable_now()
      ORDER BY expires_at LIMIT at_most FOR UPDATE SKIP LOCKED))
    RETURNING 1),
  entities AS (
    DELETE FROM remora_durable_entities WHERE ctid = ANY (ARRAY(
      SELECT ctid FROM remora_durable_entities
      WHERE expires_at < remora_durable_now() AND state IS NULL AND timers IS NULL
      ORDER BY expires_at LIMIT at_most FOR UPDATE SKIP LOCKED))
    RETURNING 1)
  SELECT count(*)::text FROM replies UNION ALL SELECT count(*)::text FROM entities;
END $$;

CREATE FUNCTION remora_durable_read(of_kind text, of_key bytea) RETURNS SETOF text
LANGUAGE plpgsql SET enable_seqscan = off AS $$
BEGIN
  RETURN NEXT coalesce(
    (SELECT concat_ws(' ', coalesce(encode(state, 'hex'), '-'),
                      coalesce(encode(timers, 'hex'), '-'), coalesce(encode(labels, 'hex'), '-'))
     FROM remora_durable_entities WHERE kind = of_kind AND key = of_key),
    '- - -');
END $$;

CREATE FUNCTION remora_durable_keys(of_kind text, first_key bytea, at_most bigint)
RETURNS SETOF text LANGUAGE plpgsql SET enable_seqscan = off AS $$
BEGIN
  RETURN QUERY
  SELECT encode(key, 'hex') FROM remora_durable_entities
  WHERE kind = of_kind AND key >= first_key AND (state IS NOT NULL OR timers IS NOT NULL)
  ORDER BY key LIMIT at_most;
END $$;

INSERT INTO remora_durable_schema VALUES (2);
