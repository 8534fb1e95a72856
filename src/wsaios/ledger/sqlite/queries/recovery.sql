-- Statements that take and release the leadership, and load the state that a new leader needs before its first commit.

-- name: copying_there
-- Check whether this ledger is an unfinished copy.
SELECT EXISTS (SELECT 1 FROM sqlite_schema WHERE name = 'copying');

-- name: copying_source
-- Select the name of the ledger that this is an unfinished copy of.
SELECT source FROM copying;

-- name: owner_since
-- Select the time at which the last leader opened the ledger.
SELECT since_us FROM owner;

-- name: owner_take
-- Become the leader under a new epoch.
-- Parameters: slot (0 for a client, NULL for the next id slot), session, host, pid, boot_id, started, who, now_us
UPDATE owner SET
    epoch = epoch + 1, slot = coalesce(:slot, 1 + (epoch + 1) % 1022), session = :session, host = :host, pid = :pid,
    boot_id = :boot_id, started = :started, who = :who, since_us = :now_us, clock_us = max(clock_us, :now_us),
    clean = CASE WHEN :slot = 0 THEN clean ELSE 0 END
RETURNING epoch, slot, id_high, clock_us;

-- name: owner_leave
-- Record that the leader of this epoch shut down cleanly. A client keeps the previous leader's `clean` flag.
-- Parameters: epoch
UPDATE owner SET clean = 1 WHERE epoch = :epoch AND slot <> 0;

-- name: waits_set_back
-- Before clock_set_back: keep the remaining wait of the retries that a wrong clock has timed, and of the tasks that were
-- submitted with it for the next day. A later time is more likely to be a date that the submitter named.
-- Parameters: now_us
UPDATE live SET due_us = max(:now_us, due_us - (owner.clock_us - :now_us)) FROM owner
WHERE due_us > :now_us AND state IN (1, 4, 5) AND (
    (state = 4 AND due_us > :now_us + 86400000000)
    OR (body ->> 0 > :now_us AND due_us <= owner.clock_us + 86400000000)
);

-- name: clock_set_back
-- Set the ledger's time back to now_us.
-- Parameters: now_us
UPDATE owner SET clock_us = :now_us;

-- name: shards_forget
-- Delete empty shards, except those of unfinished batches. Safe only while no scheduler holds shards in memory.
DELETE FROM shard WHERE tasks = 0 AND NOT EXISTS (SELECT 1 FROM batch WHERE batch.id = shard.batch AND batch.unfinished = 1);

-- name: shards_needed
-- Select the shards that have ready or running tasks or belong to an unfinished batch. The others are left out because
-- finished tasks may have a million more.
-- Returns: [[id, lane, tenant, handler, batch, concurrency_key, grade, accounts], …]
-- Parameters: ready: [id, …], the result of shards_ready
SELECT json_group_array(json_array(id, lane, tenant, handler, batch, concurrency_key, grade, accounts)) FROM (
    SELECT * FROM shard WHERE id IN (
        SELECT value FROM json_each(:ready)
        UNION SELECT shard FROM live INDEXED BY live_by_state WHERE state = 3 AND state <> 2
        UNION SELECT shard.id FROM batch INDEXED BY batch_unfinished JOIN shard ON shard.batch = batch.id
            WHERE batch.unfinished = 1 AND shard.batch <> 0
    ) ORDER BY id
);

-- name: shard_highest
-- Select the highest shard id, or 0 if there is no shard.
SELECT coalesce(max(id), 0) FROM shard;

-- name: shards_ready
-- Select the shards that have ready tasks. Takes one index lookup per shard, however many tasks are waiting.
-- Returns: [id, …]
WITH RECURSIVE step (shard) AS (
    SELECT min(shard) FROM live INDEXED BY live_ready WHERE state = 2
    UNION ALL
    SELECT (SELECT min(live.shard) FROM live INDEXED BY live_ready WHERE live.state = 2 AND live.shard > step.shard)
    FROM step WHERE step.shard IS NOT NULL
)
SELECT json_group_array(shard) FROM step WHERE shard IS NOT NULL;

-- name: batches_unfinished
-- Select the batches that are still being staged or have unfinished rows.
-- Returns: [batch, …]
SELECT json_group_array(json_array(
    id, state, handler, tenant, created_us, sealed_us, rows, json(iif(keep, 'true', 'false')), key, json(ranges), json(ended), json(meta)
)) FROM (SELECT * FROM batch INDEXED BY batch_unfinished WHERE unfinished = 1 ORDER BY id);

-- name: tasks_running
-- Select the tasks that were in flight when the last leader stopped.
-- Returns: [task, …]
SELECT json_group_array(json_array(id, shard, state, fence, key, due_us, expires_us, json(body), fence)) FROM (
    SELECT * FROM live INDEXED BY live_by_state WHERE state = 3 AND state <> 2 ORDER BY id
);

-- name: releases_all
-- Select the finished parents whose dependents have yet to be notified.
-- Returns: [id, …]
SELECT json_group_array(parent) FROM (SELECT parent FROM release ORDER BY parent);

-- name: runs_unfinished
-- Select the unfinished runs.
-- Returns: the columns of runs_by_id
SELECT id, state, version, name, tenant, priority, created_us, ended_us, tries, input, output, failure, callback
FROM run INDEXED BY run_unfinished WHERE state < 6 ORDER BY id;

-- name: facts_all
-- Select all facts.
-- Returns: [[component, key, value as JSON text], …]
SELECT json_group_array(json_array(component, key, value)) FROM (SELECT * FROM fact ORDER BY component, key);
