-- A missing row of remora_leases may have been deleted under a running holder, so nodes wait before
-- they take it. This table has every name that ever had a row, which lets `remora migrate` insert a
-- released row for a name that is really new. Nodes do not read it.
--
-- It is complete only if it is made in the transaction of 1.sql. This file never changes.
CREATE TABLE IF NOT EXISTS remora_lease_names (name text PRIMARY KEY);

-- It runs as its owner, so that the application's role needs no further right.
CREATE OR REPLACE FUNCTION remora_record_lease_name() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  EXECUTE format('INSERT INTO %I.remora_lease_names VALUES ($1) ON CONFLICT DO NOTHING',
                 TG_TABLE_SCHEMA) USING NEW.name;
  RETURN NULL;
END $$;

REVOKE ALL ON FUNCTION remora_record_lease_name() FROM PUBLIC;

CREATE TRIGGER remora_record_lease_name AFTER INSERT ON remora_leases
FOR EACH ROW EXECUTE FUNCTION remora_record_lease_name();
