-- Indexes that lead from a tenant or a handler to its shards, and from a shard to its tasks.
-- Queries also work without them, so a role that may not create them skips them. The tables' owner can run this file later.
DO $$
BEGIN
    -- Autovacuum gives up its lock only after deadlock_timeout, which is a second by default. No reader waits for these locks.
    SET LOCAL lock_timeout = '2s';
    LOCK TABLE shard, live, outcome IN SHARE MODE;

    CREATE INDEX IF NOT EXISTS shard_by_tenant ON shard (tenant);
    CREATE INDEX IF NOT EXISTS shard_by_handler ON shard (handler);
    -- Every shard is above 0. That condition reserves an index for the statements that repeat it. Otherwise, a plan that
    -- was made while the table was empty could search the whole index for an id.
    CREATE INDEX IF NOT EXISTS outcome_by_shard ON outcome (shard, id) WHERE shard > 0;
    -- Ready tasks are in live_ready, and running ones are few. So a task that never waits costs no entry here.
    CREATE INDEX IF NOT EXISTS live_waiting ON live (shard, state) WHERE shard > 0 AND state <> 2 AND state <> 3;
EXCEPTION
    WHEN insufficient_privilege THEN RAISE WARNING 'the indexes by tenant and handler were not created: %', SQLERRM;
END
$$;
