-- A commit with a NOTIFY takes a lock that is one for the whole server. So of the transactions that `submit_in` is part of, one in
-- 50 ms wakes the owner, who then looks by itself for twice as long (door/bell.py). That is decided when they commit: one that is
-- rolled back, or stays open, wakes nobody and must silence nobody.

-- When it last rang, µs UTC; a sequence, since that is seen and changed outside of transactions.
CREATE SEQUENCE intake_rung;

-- With the rights of its maker, so that who submits needs none for it. `submit_in` names the channel in a setting.
CREATE FUNCTION intake_ring() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    rung regclass := format('%I.intake_rung', TG_TABLE_SCHEMA);
    now_us bigint := extract(epoch FROM clock_timestamp()) * 1000000;
    channel text := current_setting('wsaios.bell_' || TG_TABLE_SCHEMA);
BEGIN
    -- Whatever the transaction has set since, its commit must not fail: the owner looks by itself, too.
    IF channel = '' OR current_setting('transaction_read_only')::boolean THEN
        RETURN NULL;
    END IF;
    IF abs(now_us - coalesce(pg_sequence_last_value(rung), 0)) >= 50000 THEN
        PERFORM setval(rung, now_us), pg_notify(channel, '');
    END IF;
    RETURN NULL;
END
$$;
CREATE CONSTRAINT TRIGGER intake_rings AFTER INSERT ON intake DEFERRABLE INITIALLY DEFERRED FOR EACH ROW
WHEN (current_setting('wsaios.bell_' || current_schema(), true) <> '') EXECUTE FUNCTION intake_ring();
