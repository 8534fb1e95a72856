-- What a task in the intake depends on is not pruned (docs/adr/0026). Once its row is committed, `parents` says so; until then its
-- transaction holds a shared lock, which pruning never waits for: it passes by what that stands for.

-- NULL: it depends on nothing.
ALTER TABLE intake ADD COLUMN parents bigint[];
CREATE INDEX intake_dependent ON intake (place) WHERE parents IS NOT NULL;

-- No task that was pruned ended later, µs UTC; a sequence, since an old snapshot sees that as it is now.
CREATE SEQUENCE pruned_until MINVALUE 0;

-- The first number of the advisory lock that stands for a task. There are 64: one for each task would fill the server's table of locks,
-- and with one for all, transactions that overlap would keep everything for ever.
CREATE FUNCTION pin_of(number bigint) RETURNS integer LANGUAGE sql IMMUTABLE AS $$
    SELECT 1465074000 + (hashint8(number) & 63);
$$;

-- Take all of those locks that are free, until the end of this transaction; gives the others.
CREATE FUNCTION pins_take() RETURNS integer[] LANGUAGE sql VOLATILE AS $$
    SELECT ARRAY(
        SELECT pin FROM generate_series(1465074000, 1465074063) AS pin
        WHERE NOT pg_try_advisory_xact_lock(pin, hashtext(current_schema()))
    );
$$;

-- Whether one of these tasks, which the snapshot of this transaction shows, may have been pruned since. Of one that had ended, its row
-- tells whether who deleted it has committed. Of any other nothing does; but then something went that ended after the snapshot.
CREATE FUNCTION pruned_since(numbers bigint[]) RETURNS boolean LANGUAGE sql VOLATILE AS $$
    SELECT last_value > (SELECT clock_us FROM owner) OR EXISTS (
        SELECT FROM outcome WHERE id = ANY (numbers) AND ended_us <= last_value AND CASE
            WHEN outcome.xmax::text = '0' THEN false
            -- A row has only the lower 32 bits of the number of a transaction.
            ELSE txid_status(txid_current() + ((outcome.xmax::text::bigint - txid_current()) << 32 >> 32)) = 'committed'
        END
    ) FROM pruned_until;
$$;

SELECT set_config('search_path', format('%I, pg_temp', current_schema()), true);

-- As before; but parents stay from the moment they are looked for.
CREATE OR REPLACE FUNCTION intake_leave(
    given_id bigint, given_body bytea, given_tenant bytea, given_key bytea, given_digest text, window_us bigint, parents bigint[],
    OUT id bigint, OUT known text, OUT missing bigint
) LANGUAGE plpgsql SET search_path FROM CURRENT AS $$
DECLARE
    now_us bigint := server_now_us();
    holder bigint;
BEGIN
    parents := nullif(parents, '{}');
    IF parents IS NOT NULL THEN
        -- A statement of its own, so that the next one sees what a step of pruning did that was waited for.
        PERFORM pg_advisory_xact_lock_shared(pin_of(parent), hashtext(current_schema())) FROM unnest(parents) AS parent;
        SELECT parent INTO missing FROM unnest(parents) AS parent WHERE NOT is_known(parent) LIMIT 1;
    END IF;
    IF missing IS NOT NULL THEN
        -- The task that has its key already had its parents, which may have been pruned since.
        SELECT task, digest INTO id, known FROM idempotency WHERE tenant = given_tenant AND key = given_key AND until_us > now_us;
        IF FOUND THEN
            missing := NULL;
        END IF;
        RETURN;
    END IF;
    id := coalesce(given_id, intake_ids(1));
    IF given_key IS NOT NULL THEN
        LOOP
            INSERT INTO idempotency AS held (tenant, key, task, digest, until_us)
            VALUES (given_tenant, given_key, id, given_digest, now_us + window_us)
            ON CONFLICT (tenant, key) DO UPDATE SET task = excluded.task, digest = excluded.digest, until_us = excluded.until_us
            WHERE held.until_us <= now_us;
            EXIT WHEN FOUND;
            SELECT task, digest INTO holder, known FROM idempotency WHERE tenant = given_tenant AND key = given_key;
            IF FOUND THEN
                id := holder;
                RETURN;
            END IF;
            -- It was forgotten between the two.
        END LOOP;
    END IF;
    IF parents IS NOT NULL AND current_setting('transaction_isolation') IN ('repeatable read', 'serializable') THEN
        IF pruned_since(parents) THEN
            RAISE EXCEPTION 'depends_on: a task may have been pruned since this transaction began; try it again'
                USING ERRCODE = 'serialization_failure';
        END IF;
    END IF;
    INSERT INTO intake (kind, first, last, length, batch, ready, at_us, body, parents)
    VALUES (1, id, id, 1, 0, true, now_us, given_body, parents);
END
$$;

-- As before; but not a day with a task that something in the intake depends on.
CREATE OR REPLACE FUNCTION day_drop(day integer, before_us bigint, shards bigint[], counts bigint[])
RETURNS boolean LANGUAGE plpgsql SET lock_timeout = '100ms' AS $$
DECLARE
    family  text;
    last_us bigint;
BEGIN
    IF NOT day_over(day, before_us) OR EXISTS (
        SELECT 1 FROM shard JOIN batch ON batch.id = shard.batch WHERE shard.id = ANY (shards) AND (batch.keep OR batch.unfinished)
    ) THEN
        RETURN false;
    END IF;
    UPDATE shard SET tasks = shard.tasks - given.tasks FROM unnest(shards, counts) AS given (id, tasks) WHERE shard.id = given.id;
    DELETE FROM link WHERE parent >= day_start(day) AND parent < day_start(day + 1);
    DELETE FROM link WHERE child >= day_start(day) AND child < day_start(day + 1);
    EXECUTE format('SELECT max(ended_us) FROM %I', day_table('outcome', day)) INTO last_us;
    FOREACH family IN ARRAY day_families() LOOP
        EXECUTE format('DROP TABLE IF EXISTS %I', day_table(family, day));
    END LOOP;
    -- Only now: dropping has waited for every transaction that looked for a parent, and holds back the next.
    IF EXISTS (
        SELECT 1 FROM intake, unnest(parents) AS parent
        WHERE parents IS NOT NULL AND parent >= day_start(day) AND parent < day_start(day + 1)
    ) THEN
        RAISE object_in_use;
    END IF;
    PERFORM setval('pruned_until', greatest(last_value, last_us)) FROM pruned_until;
    RETURN true;
EXCEPTION
    WHEN lock_not_available OR insufficient_privilege OR object_in_use THEN RETURN false;
END
$$;
