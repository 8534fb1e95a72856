-- Statements that take and release the leadership, and load the state that a new leader needs before its first commit.
-- The leader lock is an advisory lock with two keys: 1465073993 ("WSAI", as in the SQLite header) and the hash of the
-- schema name.

-- name: lock_take
-- Try to take the leader lock, which is held until this session ends. Returns false if another session holds it.
-- Parameters: schema
SELECT pg_try_advisory_lock(1465073993, hashtext(:schema::text));

-- name: lock_holder
-- Select the server pid of the other session that holds the leader lock, if any. The schema name comes from search_path
-- because `current_schema()` is NULL until the first leader has created the schema.
SELECT pid FROM pg_locks
WHERE locktype = 'advisory' AND granted AND objsubid = 2 AND classid = 1465073993
    AND objid = (hashtext(btrim(current_setting('search_path'), '"'))::bigint & 4294967295)::oid AND pid <> pg_backend_pid()
    AND database = (SELECT oid FROM pg_database WHERE datname = current_database());

-- name: loop_session_mark
-- Mark this session as one that commits for the leader without holding its lock. A shared lock never has to wait.
-- The keys from 1465073993 to 1465074063 have other uses.
SELECT pg_advisory_lock_shared(1465073992, hashtext(btrim(current_setting('search_path'), '"')));

-- name: loop_sessions
-- Select the server pids of the sessions that have run loop_session_mark.
SELECT pid FROM pg_locks
WHERE locktype = 'advisory' AND objsubid = 2 AND classid = 1465073992
    AND objid = (hashtext(btrim(current_setting('search_path'), '"'))::bigint & 4294967295)::oid
    AND database = (SELECT oid FROM pg_database WHERE datname = current_database());

-- name: session_busy
-- Check whether a session is making progress. It is if its state changed in the last second, if the server has been
-- running its statement or waiting for a lock for less than a minute (the leader's own response timeout), or if another
-- session advertises an unexpired lease for it.
-- Parameters: pid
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
-- Advertise in this session's application_name that the lease of another session is extended.
-- Parameters: pid, lease_us
SELECT set_config('application_name', format(
    'wsaios lease of %s until %s', :pid::integer, (extract(epoch FROM clock_timestamp()) * 1000000)::bigint + :lease_us::bigint
), false);

-- name: role_login
-- Switch to the login role. Only that role can see and terminate other sessions of the same login.
SET ROLE NONE;

-- name: role_usual
-- Switch back to the role that the login's settings assign.
RESET ROLE;

-- name: schema_patience
-- Limit lock waits in this transaction. While it waits for a table lock, all other users of the table queue behind it.
SET LOCAL lock_timeout = '200ms';

-- name: migration_announce
-- Show other sessions that this transaction is a migration, and lift the time limits that would cancel it. The server
-- ends it if this process hangs, which a session of another role could not tell.
SELECT set_config(name, value, true) FROM (VALUES
    ('application_name', 'wsaios migration'), ('statement_timeout', '0'), ('transaction_timeout', '0'),
    ('idle_in_transaction_session_timeout', '1min')
) AS wanted (name, value) WHERE current_setting(name, true) IS NOT NULL;

-- name: session_migrating
-- Check whether a session is applying migrations, and is not known to have stalled between two statements.
-- Parameters: pid
SELECT EXISTS (
    SELECT FROM pg_stat_activity WHERE pid = :pid::integer AND application_name = 'wsaios migration'
        AND NOT coalesce(state LIKE 'idle%' AND state_change < clock_timestamp() - interval '1 second', false)
);

-- name: lock_break
-- Terminate the session of a leader that is dead or whose lease has expired. This releases its lock.
-- Parameters: pid
SELECT pg_terminate_backend(:pid::integer);

-- name: lock_release
-- Release the leader lock.
-- Parameters: schema
SELECT pg_advisory_unlock(1465073993, hashtext(:schema::text));

-- name: schema_there
-- Check whether the schema exists.
-- Parameters: schema
SELECT EXISTS (SELECT 1 FROM pg_namespace WHERE nspname = :schema::text);

-- name: schema_make
-- Create the schema named in this session's search_path.
DO $$ BEGIN EXECUTE format('CREATE SCHEMA %I', btrim(current_setting('search_path'), '"')); END $$;

-- name: tables_there
-- Inspect the tables of the schema.
-- Returns: whether it has a ledger's tables, whether it has any table, and the current user if it lacks USAGE (else
--     NULL)
-- Parameters: schema
SELECT
    coalesce(bool_or(relname = 'migration'), false), count(*) > 0,
    CASE WHEN NOT bool_and(has_schema_privilege(pg_namespace.oid, 'USAGE')) THEN quote_ident(current_user) END
FROM pg_class JOIN pg_namespace ON pg_namespace.oid = relnamespace WHERE nspname = :schema::text AND relkind IN ('r', 'p');

-- name: schema_version
-- Select the number of the last applied migration, or 0.
SELECT coalesce(max(version), 0) FROM migration;

-- name: schema_advanced
-- Record an applied migration.
-- Parameters: version
INSERT INTO migration (version) VALUES (:version::integer);

-- name: shard_indexes_missing
-- Select whether the ledger lacks the indexes of migration 20, which creates all of them or none.
SELECT to_regclass('outcome_by_shard') IS NULL;

-- name: facts_break_replication
-- Select whether the ledger lacks the triggers of migration 21, although its facts are published for logical replication.
-- See days_published for why this avoids the view pg_publication_tables.
SELECT EXISTS (SELECT FROM pg_attribute WHERE attrelid = 'fact'::regclass AND attgenerated <> '') AND (
    EXISTS (SELECT FROM pg_publication_rel WHERE prrelid IN ('fact'::regclass, 'fact_log'::regclass))
    OR EXISTS (SELECT FROM pg_publication WHERE puballtables) OR EXISTS (
        SELECT FROM pg_depend JOIN pg_namespace ON pg_namespace.oid = refobjid
        WHERE classid = to_regclass('pg_publication_namespace') AND refclassid = 'pg_namespace'::regclass AND nspname = current_schema()
    )
);

-- name: answer_index_missing
-- Select whether the ledger lacks the index of migration 22.
SELECT to_regclass('answer_by_request_and_batch') IS NULL;

-- name: intake_forgets_keys
-- Select whether the ledger lacks the function intake_leave of migration 24.
SELECT EXISTS (SELECT FROM pg_proc WHERE oid = to_regproc('intake_leave') AND prosrc NOT LIKE '%task_keeps_key%');

-- name: schema_renamed
-- Build the SQL that points the ledger's functions at this schema again, or NULL if none needs it. Functions keep the
-- schema name that they were created with, even after the schema is renamed.
-- Parameters: schema
SELECT string_agg(format('ALTER FUNCTION %s SET search_path = %I, pg_temp', pg_proc.oid::regprocedure, nspname), '; ')
FROM pg_proc JOIN pg_namespace ON pg_namespace.oid = pronamespace
WHERE nspname = :schema::text
    AND proname IN ('refuse_half', 'intake_ids', 'is_known', 'intake_leave', 'intake_try', 'task_keeps_key', 'work_keeps_key')
    AND NOT proconfig @> ARRAY[format('search_path=%I, pg_temp', nspname)];

-- name: owner_now
-- Select the owner row and the time left on its lease, in µs by the database's clock. That time is negative if the
-- lease has expired, and NULL if the leader has closed the ledger.
SELECT
    epoch, session, kind, host, pid, boot_id, started, who, since_us,
    lease_until_us - (extract(epoch FROM clock_timestamp()) * 1000000)::bigint AS left_us, clean
FROM owner WHERE one = 1;

-- name: owner_clock
-- Select the time of the latest commit or change of leader.
SELECT clock_us FROM owner;

-- name: owner_leased
-- Check whether a leader has a lease that has not expired.
SELECT EXISTS (SELECT FROM owner WHERE lease_until_us > (extract(epoch FROM clock_timestamp()) * 1000000)::bigint);

-- name: server_was_away
-- Check whether the server has started, recovered or been promoted since the leader last renewed its lease. That
-- renewal came after since_us (by the leader's clock, which may be behind) and not long before the lease expired. For
-- an unprivileged user, the only sign of crash recovery without a restart is that the statistics were reset.
-- Parameters: lease_us
SELECT extract(epoch FROM greatest(pg_postmaster_start_time(), stats_reset, pg_last_xact_replay_timestamp())) * 1000000
    > greatest(since_us, lease_until_us - :lease_us::bigint - 60000000)
FROM owner, pg_stat_archiver;

-- name: copying_there
-- Check whether this ledger is an unfinished copy.
SELECT to_regclass('copying') IS NOT NULL;

-- name: copying_source
-- Select the name of the ledger that this is an unfinished copy of.
SELECT source FROM copying;

-- name: owner_take
-- Become the leader under a new epoch.
-- Parameters: slot (0 for a client, NULL for the next id slot), session, kind, host, pid, boot_id, started, who,
--     now_us, lease_us
UPDATE owner SET
    epoch = epoch + 1, slot = coalesce(:slot::integer, 1 + ((epoch + 1) % 1022)::integer), session = :session::text, kind = :kind::text,
    host = :host::text, pid = :pid::bigint, boot_id = :boot_id::text, started = :started::text, who = :who::text,
    since_us = :now_us::bigint, clock_us = greatest(clock_us, :now_us::bigint),
    lease_until_us = (extract(epoch FROM clock_timestamp()) * 1000000)::bigint + :lease_us::bigint,
    clean = CASE WHEN :slot::integer = 0 THEN clean ELSE false END
RETURNING epoch, slot, id_high, clock_us;

-- name: days_known
-- Select the days that have partitions, oldest first.
SELECT to_date(right(relname, 8), 'YYYYMMDD') - DATE '2020-01-01' FROM pg_inherits JOIN pg_class ON pg_class.oid = inhrelid
WHERE inhparent = 'outcome'::regclass AND relname ~ '^outcome_[0-9]{8}$' ORDER BY 1;

-- name: day_make
-- Create the partitions of a day, counted from 2020-01-01. Returns false if that is not possible now.
-- Parameters: day
SELECT day_make(:day::integer);

-- name: owner_leave
-- Record that the leader of this epoch shut down cleanly. A client keeps the previous leader's `clean` flag.
-- Parameters: epoch
UPDATE owner SET clean = clean OR slot <> 0, lease_until_us = NULL WHERE epoch = :epoch::bigint;

-- name: waits_set_back
-- Before clock_set_back: keep the remaining wait of the retries that a wrong clock has timed, and of the tasks that were
-- submitted with it for the next day. A later time is more likely to be a date that the submitter named.
-- Parameters: now_us
UPDATE live SET due_us = greatest(:now_us::bigint, due_us - (owner.clock_us - :now_us::bigint)) FROM owner
WHERE due_us > :now_us::bigint AND state IN (1, 4, 5) AND (
    (state = 4 AND due_us > :now_us::bigint + 86400000000)
    OR (substring(body::text FROM '[0-9]+')::bigint > :now_us::bigint AND due_us <= owner.clock_us + 86400000000)
);

-- name: clock_set_back
-- Set the ledger's time back to now_us.
-- Parameters: now_us
UPDATE owner SET clock_us = :now_us::bigint;

-- name: shards_forget
-- Delete empty shards, except those of unfinished batches. Safe only while no scheduler holds shards in memory.
DELETE FROM shard WHERE tasks = 0 AND NOT EXISTS (SELECT 1 FROM batch WHERE batch.id = shard.batch AND batch.unfinished);

-- name: shards_needed
-- Select the shards that have ready or running tasks or belong to an unfinished batch. The others are left out because
-- finished tasks may have a million more.
-- Returns: (id, lane, tenant, handler, batch, concurrency_key, grade, accounts)
-- Parameters: ready (the result of shards_ready)
SELECT id, lane, tenant, handler, batch, concurrency_key, grade, accounts FROM shard WHERE id IN (
    SELECT unnest(:ready::bigint[])
    UNION SELECT shard FROM live WHERE state = 3 AND state <> 2
    UNION SELECT shard.id FROM batch JOIN shard ON shard.batch = batch.id WHERE batch.unfinished AND shard.batch <> 0
) ORDER BY id;

-- name: shard_highest
-- Select the highest shard id, or 0 if there is no shard.
SELECT coalesce(max(id), 0) FROM shard;

-- name: shards_ready
-- Select the shards that have ready tasks. Takes one index lookup per shard, however many tasks are waiting.
WITH RECURSIVE step (shard) AS (
    (SELECT shard FROM live WHERE state = 2 ORDER BY shard LIMIT 1)
    UNION ALL
    SELECT (SELECT live.shard FROM live WHERE live.state = 2 AND live.shard > step.shard ORDER BY live.shard LIMIT 1)
    FROM step WHERE step.shard IS NOT NULL
)
SELECT shard FROM step WHERE shard IS NOT NULL;

-- name: batches_unfinished
-- Select the batches that are still being staged or have unfinished rows.
SELECT id, state, handler, tenant, created_us, sealed_us, rows, keep, key, ranges, ended, meta FROM batch WHERE unfinished ORDER BY id;

-- name: tasks_running
-- Select the tasks that were in flight when the last leader stopped.
SELECT id, shard, state, fence, key, due_us, expires_us, body FROM live WHERE state = 3 AND state <> 2 ORDER BY id;

-- name: releases_all
-- Select the finished parents whose dependents have yet to be notified.
SELECT parent FROM release ORDER BY parent;

-- name: runs_unfinished
-- Select the unfinished runs.
-- Returns: the columns of runs_by_id
SELECT id, state, version, name, tenant, priority, created_us, ended_us, tries, input, output, failure, callback
FROM run
WHERE state < 6 ORDER BY id;

-- name: facts_all
-- Select all facts.
-- Returns: (component, key, value)
SELECT component, key, value FROM fact ORDER BY component, key;

-- name: facts_changed
-- Select the facts that were changed or removed after since_us, each with the time of its last change.
-- Parameters: since_us
SELECT component, key, max(at_us) FROM fact_log WHERE at_us > :since_us::bigint GROUP BY component, key;

-- name: facts_latest
-- Select the time of the last change to any fact, or 0.
SELECT coalesce(max(at_us), 0) FROM fact_log;
