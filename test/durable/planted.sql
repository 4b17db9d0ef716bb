-- Makes the store break one promise for each lane of auctions. A key begins with its lane.
BEGIN;
CREATE FUNCTION plant() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
  IF NEW.key LIKE '1-%' AND NEW.revision = OLD.revision + 1 AND NEW.revision = 2 THEN
    -- The first bids are acknowledged, but not written. The entity then loads again.
    NEW.state = OLD.state;
    NEW.claim = 0;
  ELSIF NEW.key LIKE '3-%' THEN
    NEW.timers = NULL;
    NEW.wake_at = NULL;
    NEW.claim = CASE WHEN NEW.revision > OLD.revision THEN 0 ELSE NEW.claim END;
  ELSIF NEW.key LIKE '4-%' AND OLD.timers IS NOT NULL AND NEW.timers IS NULL AND OLD.revision < 1000000 THEN
    -- The first close is acknowledged, but not written.
    NEW = OLD;
    NEW.revision = 1000000;
  END IF;
  RETURN NEW;
END $$;
CREATE TRIGGER plant BEFORE UPDATE ON remora_durable_entities FOR EACH ROW EXECUTE FUNCTION plant();
-- One transaction that locked both tables could deadlock with a running commit.
COMMIT;

CREATE RULE forget_ids AS ON INSERT TO remora_durable_replies WHERE NEW.key LIKE '2-%' DO INSTEAD NOTHING;
