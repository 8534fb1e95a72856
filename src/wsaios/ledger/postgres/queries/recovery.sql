-- What an owner does and reads before its first commit.
-- The lock is an advisory one with two numbers: 1465073993 ("WSAI" as in the header of SQLite files) and the hash of the schema.

-- name: lock_take
-- The lock of the owner, held by this session until it ends; false: another session has it.
-- schema
SELECT pg_try_advisory_lock(1465073993, hashtext(:schema::text));

-- name: lock_holder
-- The other session that holds the lock of the owner, as the process that serves it; nothing when none does.
-- The schema by its name in the path: `current_schema()` is NULL until the first owner has made it.
SELECT pid FROM pg_locks
WHERE locktype = 'advisory' AND granted AND objsubid = 2 AND classid = 1465073993
    AND objid = (hashtext(btrim(current_setting('search_path'), '"'))::bigint & 4294967295)::oid AND pid <> pg_backend_pid()
    AND database = (SELECT oid FROM pg_database WHERE datname = current_database());

-- name: session_busy
-- Whether the server is at work for this session, or was a moment ago, or it waits there for others; not for longer than its owner
-- waits for answers. Or another session says that its lease goes on.
-- pid
SELECT EXISTS (
    SELECT FROM pg_stat_activity
    WHERE pid = :pid::integer AND (
        state_change > clock_timestamp() - interval '1 second'
        OR (
            state = 'active' AND wait_event_type IS DISTINCT FROM 'Client'
            AND query_start > clock_timestamp() - interval '1 minute'
        )
    ) OR (
        datname = current_database()
        AND substring(application_name FROM '^wsaios lease of ' || :pid::integer || ' until ([0-9]+)$')::numeric
            > extract(epoch FROM clock_timestamp()) * 1000000
    )
);

-- name: lease_witness
-- Say in the name of this session that the lease of another one goes on.
-- pid, lease_us
SELECT set_config('application_name', format(
    'wsaios lease of %s until %s', :pid::integer, (extract(epoch FROM clock_timestamp()) * 1000000)::bigint + :lease_us::bigint
), false);

-- name: role_login
-- Be who logged in, not the role that this was given then: only so a session sees, and may end, others of the same login.
SET ROLE NONE;

-- name: role_usual
-- Be whom the login is given by its settings.
RESET ROLE;

-- name: schema_patience
-- In this transaction, wait so long at the most for who uses the tables: all others wait behind whoever waits for a lock on them.
SET LOCAL lock_timeout = '200ms';

-- name: lock_break
-- End the session of an owner whose lease is over, or who is gone; its lock goes with it.
-- pid
SELECT pg_terminate_backend(:pid::integer);

-- name: lock_release
-- Give the lock of the owner back.
-- schema
SELECT pg_advisory_unlock(1465073993, hashtext(:schema::text));

-- name: schema_there
-- Whether the schema exists.
-- schema
SELECT EXISTS (SELECT 1 FROM pg_namespace WHERE nspname = :schema::text);

-- name: schema_make
-- Make the schema that this session looks into.
DO $$ BEGIN EXECUTE format('CREATE SCHEMA %I', btrim(current_setting('search_path'), '"')); END $$;

-- name: tables_there
-- Whether a table of ours is in the schema, whether any table is, and who may not look at them: a user, or NULL.
-- schema
SELECT
    coalesce(bool_or(relname = 'migration'), false), count(*) > 0,
    CASE WHEN NOT bool_and(has_schema_privilege(pg_namespace.oid, 'USAGE')) THEN quote_ident(current_user) END
FROM pg_class JOIN pg_namespace ON pg_namespace.oid = relnamespace WHERE nspname = :schema::text AND relkind IN ('r', 'p');

-- name: schema_version
-- The migrations that were applied.
SELECT coalesce(max(version), 0) FROM migration;

-- name: schema_advanced
-- Note a migration that was applied.
-- version
INSERT INTO migration (version) VALUES (:version::integer);

-- name: schema_renamed
-- Functions keep the name that their schema had when they were made. What has them look into this one again; NULL: they all do.
-- schema
SELECT string_agg(format('ALTER FUNCTION %s SET search_path = %I, pg_temp', pg_proc.oid::regprocedure, nspname), '; ')
FROM pg_proc JOIN pg_namespace ON pg_namespace.oid = pronamespace
WHERE nspname = :schema::text AND proname IN ('refuse_half', 'intake_ids', 'is_known', 'intake_leave', 'intake_try')
    AND NOT proconfig @> ARRAY[format('search_path=%I, pg_temp', nspname)];

-- name: owner_now
-- The owner's row, and how long its lease still is by the clock of this database, in µs; below 0 it is over, NULL: it left.
SELECT
    epoch, session, kind, host, pid, boot_id, started, who, since_us,
    lease_until_us - (extract(epoch FROM clock_timestamp()) * 1000000)::bigint AS left_us, clean
FROM owner;

-- name: server_was_away
-- Whether the server was started, has recovered or was promoted since the owner renewed its lease. That was after it began, by its own
-- clock, which may be behind; and not long before its lease ended. Of a recovery without a new start anybody can see only that
-- it has reset the statistics.
-- lease_us
SELECT extract(epoch FROM greatest(pg_postmaster_start_time(), stats_reset, pg_last_xact_replay_timestamp())) * 1000000
    > greatest(since_us, lease_until_us - :lease_us::bigint - 60000000)
FROM owner, pg_stat_archiver;

-- name: copying_there
-- Whether this is half a copy of another ledger.
SELECT to_regclass('copying') IS NOT NULL;

-- name: copying_source
-- What it is half a copy of.
SELECT source FROM copying;

-- name: owner_take
-- Become the owner under a new epoch.
-- slot: 0 for a client, NULL for the next free one; session, kind, host, pid, boot_id, started, who, now_us, lease_us
UPDATE owner SET
    epoch = epoch + 1, slot = coalesce(:slot::integer, 1 + ((epoch + 1) % 1022)::integer), session = :session::text, kind = :kind::text,
    host = :host::text, pid = :pid::bigint, boot_id = :boot_id::text, started = :started::text, who = :who::text,
    since_us = :now_us::bigint, clock_us = greatest(clock_us, :now_us::bigint),
    lease_until_us = (extract(epoch FROM clock_timestamp()) * 1000000)::bigint + :lease_us::bigint,
    clean = CASE WHEN :slot::integer = 0 THEN clean ELSE false END
RETURNING epoch, slot, id_high, clock_us;

-- name: days_known
-- The days that have partitions, oldest first.
SELECT to_date(right(relname, 8), 'YYYYMMDD') - DATE '2020-01-01' FROM pg_inherits JOIN pg_class ON pg_class.oid = inhrelid
WHERE inhparent = 'outcome'::regclass AND relname ~ '^outcome_[0-9]{8}$' ORDER BY 1;

-- name: day_make
-- Make the partitions of a day since 2020-01-01; false: not now.
-- day
SELECT day_make(:day::integer);

-- name: owner_leave
-- Say that the owner of this epoch stopped in peace; a client leaves what the owner before it said.
-- epoch
UPDATE owner SET clean = clean OR slot <> 0, lease_until_us = NULL WHERE epoch = :epoch::bigint;

-- name: shards_forget
-- Shards that nobody needs any more; only while no core holds them in memory.
DELETE FROM shard WHERE tasks = 0 AND NOT EXISTS (SELECT 1 FROM batch WHERE batch.id = shard.batch AND batch.unfinished);

-- name: shards_needed
-- Shards with tasks to start or in flight, and those of batches that are not finished, as
-- (id, lane, tenant, handler, batch, concurrency_key, grade). Of ended tasks there may be a million more.
-- ready: as `shards_ready` found them
SELECT id, lane, tenant, handler, batch, concurrency_key, grade FROM shard WHERE id IN (
    SELECT unnest(:ready::bigint[])
    UNION SELECT shard FROM live WHERE state = 3 AND state <> 2
    UNION SELECT shard.id FROM batch JOIN shard ON shard.batch = batch.id WHERE batch.unfinished AND shard.batch <> 0
) ORDER BY id;

-- name: shard_highest
-- The highest number of a shard; 0 when there is none.
SELECT coalesce(max(id), 0) FROM shard;

-- name: shards_ready
-- Shards with tasks to start: one step in the index for each shard, however many tasks wait.
WITH RECURSIVE step (shard) AS (
    (SELECT shard FROM live WHERE state = 2 ORDER BY shard LIMIT 1)
    UNION ALL
    SELECT (SELECT live.shard FROM live WHERE live.state = 2 AND live.shard > step.shard ORDER BY live.shard LIMIT 1)
    FROM step WHERE step.shard IS NOT NULL
)
SELECT shard FROM step WHERE shard IS NOT NULL;

-- name: batches_unfinished
-- Batches that are staged or have rows that did not end.
SELECT id, state, handler, tenant, created_us, sealed_us, rows, keep, key, ranges, ended, meta FROM batch WHERE unfinished ORDER BY id;

-- name: tasks_running
-- Tasks that were in flight.
SELECT id, shard, state, fence, key, due_us, expires_us, body FROM live WHERE state = 3 AND state <> 2 ORDER BY id;

-- name: releases_all
-- Parents whose dependents are still to be told.
SELECT parent FROM release ORDER BY parent;

-- name: runs_unfinished
-- Runs that have not ended, as in runs_by_id.
SELECT id, state, version, name, tenant, priority, created_us, ended_us, tries, input, output, failure, callback
FROM run
WHERE state < 6 ORDER BY id;

-- name: facts_all
-- Every fact, as (component, key, value).
SELECT component, key, value FROM fact ORDER BY component, key;

-- name: facts_changed
-- Facts that were changed or removed after a time, and when that was last.
-- since_us
SELECT component, key, max(at_us) FROM fact_log WHERE at_us > :since_us::bigint GROUP BY component, key;

-- name: facts_latest
-- When a fact was changed last.
SELECT coalesce(max(at_us), 0) FROM fact_log;
