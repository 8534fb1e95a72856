-- One statement for each family (field) of a Commit. Rows are passed as one JSON array and read with jsonb_each, which
-- parses it only once. Binary values are concatenated in one blob, `data`; each row gives its offset (from 0) and
-- length.

-- name: commit_begin
-- Begin a transaction and take the write lock at once, so that no later statement conflicts with another writer.
BEGIN IMMEDIATE;

-- name: commit_end
-- Commit the transaction.
COMMIT;

-- name: commit_undo
-- Roll back everything since commit_begin.
ROLLBACK;

-- name: owner_advance
-- Check the epoch and raise the high-water marks. Changes no row if the epoch is stale.
-- Parameters: epoch, id_high, now_us
UPDATE owner SET id_high = max(id_high, :id_high), clock_us = max(clock_us, :now_us) WHERE epoch = :epoch;

-- name: shards_add
-- Insert new, empty shards.
-- Parameters: rows: [[id, lane, tenant, handler, batch, concurrency_key, grade, accounts], …]
INSERT INTO shard (id, lane, tenant, handler, batch, concurrency_key, grade, accounts)
SELECT value ->> 0, value ->> 1, value ->> 2, value ->> 3, value ->> 4, value ->> 5, value ->> 6, value ->> 7
FROM jsonb_each(:rows);

-- name: batches_put
-- Insert or update batches.
-- Parameters: rows: [[id, state, handler, tenant, created_us, sealed_us, rows, keep, key, ranges, ended, meta], …]
INSERT INTO batch (id, state, handler, tenant, created_us, sealed_us, rows, keep, key, ranges, ended, meta, unfinished, ended_us)
SELECT
    value ->> 0, value ->> 1, value ->> 2, value ->> 3, value ->> 4, value ->> 5, value ->> 6, value ->> 7, value ->> 8,
    value ->> 9, value ->> 10, value ->> 11,
    value ->> 1 = 0 OR value ->> 6 > (SELECT coalesce(sum(n.value), 0) FROM json_each(rows.value ->> 10) AS n),
    (SELECT clock_us FROM owner)
FROM jsonb_each(:rows) AS rows
WHERE true
ON CONFLICT (id) DO UPDATE SET
    state = excluded.state, handler = excluded.handler, tenant = excluded.tenant, created_us = excluded.created_us,
    sealed_us = excluded.sealed_us, rows = excluded.rows, keep = excluded.keep, key = excluded.key,
    ranges = excluded.ranges, ended = excluded.ended, meta = excluded.meta, unfinished = excluded.unfinished,
    ended_us = CASE WHEN batch.unfinished THEN excluded.ended_us ELSE batch.ended_us END;

-- name: outcomes_recall
-- Delete the outcomes of replayed tasks. The new fence must be higher than the one the task finished with.
-- Parameters: rows: [[id, shard, state, fence, …], …]
DELETE FROM outcome WHERE id IN (
    SELECT old.id FROM jsonb_each(:rows) AS rows CROSS JOIN outcome AS old
    ON old.id = rows.value ->> 0 AND old.shard = rows.value ->> 1 AND old.fence < rows.value ->> 3
);

-- name: tasks_add
-- Insert live tasks.
-- Parameters: rows: [[id, shard, state, fence, key, due_us, expires_us, body, …], …]
INSERT INTO live (id, shard, state, fence, key, due_us, expires_us, body)
SELECT
    value ->> 0, value ->> 1, value ->> 2, value ->> 3, value ->> 4, value ->> 5, value ->> 6, jsonb_extract(value, '$[7]')
FROM jsonb_each(:rows);

-- name: shards_grow
-- Add to the task counts of shards. An unknown shard changes no row.
-- Parameters: rows: [[id, tasks], …]
UPDATE shard SET tasks = tasks + rows.value ->> 1 FROM jsonb_each(:rows) AS rows WHERE shard.id = rows.value ->> 0;

-- name: payloads_add
-- Insert the arguments of new tasks.
-- Parameters: rows: [[id, codec, offset, length], …]; data
INSERT INTO payload (id, codec, data)
SELECT value ->> 0, value ->> 1, substr(:data, 1 + value ->> 2, value ->> 3) FROM jsonb_each(:rows);

-- name: tasks_pass
-- Move live tasks to the shard of their next handler. Only rows that still have the stored fence change.
-- Parameters: rows: [[id, stored_fence, was, shard], …]
UPDATE live SET shard = rows.value ->> 3
FROM jsonb_each(:rows) AS rows
WHERE live.id = rows.value ->> 0 AND live.fence = rows.value ->> 1 AND live.shard = rows.value ->> 2;

-- name: payloads_change
-- Replace the arguments of live tasks. Raw data (codec 2) is appended to a raw payload.
-- Parameters: rows: [[id, codec, offset, length], …]; data
UPDATE payload SET codec = rows.value ->> 1, data = iif(
    payload.codec = 2 AND rows.value ->> 1 = 2,
    CAST(payload.data || substr(:data, 1 + rows.value ->> 2, rows.value ->> 3) AS BLOB),
    substr(:data, 1 + rows.value ->> 2, rows.value ->> 3)
)
FROM jsonb_each(:rows) AS rows
WHERE payload.id = rows.value ->> 0;

-- name: tasks_change
-- Update live tasks. Only rows that still have the stored fence and the given shard change.
-- Parameters: rows: [[id, shard, state, fence, key, due_us, expires_us, body, stored_fence], …]
UPDATE live SET
    state = rows.value ->> 2, fence = rows.value ->> 3, key = rows.value ->> 4, due_us = rows.value ->> 5,
    expires_us = rows.value ->> 6, body = jsonb_extract(rows.value, '$[7]')
FROM jsonb_each(:rows) AS rows
WHERE live.id = rows.value ->> 0 AND live.fence = rows.value ->> 8 AND live.shard = rows.value ->> 1;

-- name: history_add
-- Insert the older entries of long task histories.
-- Parameters: rows: [[task, part, entries as text], …]
INSERT INTO history_part (task, part, entries)
SELECT value ->> 0, value ->> 1, value ->> 2 FROM jsonb_each(:rows);

-- name: checkpoints_put
-- Store the latest checkpoint of running tasks.
-- Parameters: rows: [[id, codec, offset, length], …]; data
INSERT INTO checkpoint (id, codec, data)
SELECT value ->> 0, value ->> 1, substr(:data, 1 + value ->> 2, value ->> 3) FROM jsonb_each(:rows)
WHERE true
ON CONFLICT (id) DO UPDATE SET codec = excluded.codec, data = excluded.data;

-- name: checkpoints_any
-- Check whether any checkpoint exists. Most ledgers have none, and then finishing a task skips checkpoints_remove.
SELECT EXISTS (SELECT 1 FROM checkpoint);

-- name: outcomes_add
-- Insert one outcome for each finished task whose live row still has the stored fence.
-- Parameters: rows: [[id, stored_fence, fence, state, shard, ended_us, key, expires_us, codec, offset or null, length,
--     failure, body], …]; data
INSERT INTO outcome (id, fence, state, shard, ended_us, key, expires_us, codec, failure, body, result)
SELECT
    live.id, rows.value ->> 2, rows.value ->> 3, live.shard, rows.value ->> 5, rows.value ->> 6, rows.value ->> 7,
    rows.value ->> 8, rows.value ->> 11, jsonb_extract(rows.value, '$[12]'),
    substr(:data, 1 + rows.value ->> 9, rows.value ->> 10)
FROM jsonb_each(:rows) AS rows
CROSS JOIN live ON live.id = rows.value ->> 0 AND live.fence = rows.value ->> 1 AND live.shard = rows.value ->> 4;

-- name: tasks_remove
-- Delete the live rows of finished tasks.
-- Parameters: ids: [id, …]
DELETE FROM live WHERE id IN (SELECT value FROM json_each(:ids));

-- name: checkpoints_remove
-- Delete the checkpoints of the given tasks.
-- Parameters: ids: [id, …]
DELETE FROM checkpoint WHERE id IN (SELECT value FROM json_each(:ids));

-- name: links_add
-- Insert dependency links, ignoring those that exist.
-- Parameters: rows: [[parent, child], …]
INSERT OR IGNORE INTO link (parent, child) SELECT value ->> 0, value ->> 1 FROM jsonb_each(:rows);

-- name: links_remove
-- Delete the links whose child has been notified that its parent finished.
-- Parameters: rows: [[parent, child], …]
DELETE FROM link WHERE (parent, child) IN (SELECT value ->> 0, value ->> 1 FROM jsonb_each(:rows));

-- name: releases_add
-- Record finished parents whose dependents have yet to be notified.
-- Parameters: ids: [parent, …]
INSERT OR IGNORE INTO release (parent) SELECT value FROM json_each(:ids);

-- name: releases_remove
-- Delete the records of parents whose dependents have all been notified.
-- Parameters: ids: [parent, …]
DELETE FROM release WHERE parent IN (SELECT value FROM json_each(:ids));

-- name: keys_put
-- Store idempotency keys. An unexpired key of another task is kept and changes no row. A key without a digest only
-- records that a client sent the task, so the latest write wins.
-- Parameters: rows: [[tenant, key, task, digest, until_us], …]; now_us
INSERT INTO idempotency (tenant, key, task, digest, until_us)
SELECT value ->> 0, value ->> 1, value ->> 2, value ->> 3, value ->> 4 FROM jsonb_each(:rows)
WHERE true
ON CONFLICT (tenant, key) DO UPDATE SET task = excluded.task, digest = excluded.digest, until_us = excluded.until_us
WHERE idempotency.until_us <= :now_us OR idempotency.task = excluded.task OR idempotency.digest = '';

-- name: facts_put
-- Apply fact changes in order; a NULL value is a removal. A recreated fact continues from its last logged version.
-- Parameters: rows: [[component, key, value as JSON text or null], …]; now_us
INSERT INTO fact (component, key, value, version, changed_us)
SELECT
    rows.value ->> 0, rows.value ->> 1, rows.value ->> 2,
    1 + coalesce((SELECT max(log.version) FROM fact_log AS log WHERE log.component = rows.value ->> 0 AND log.key = rows.value ->> 1), 0),
    :now_us
FROM jsonb_each(:rows) AS rows
WHERE true
ON CONFLICT (component, key) DO UPDATE SET
    value = excluded.value, version = fact.version + 1, changed_us = excluded.changed_us;

-- name: facts_remove
-- Delete the facts whose value was set to NULL. Their log is kept.
-- Parameters: rows: [[component, key, null], …]
DELETE FROM fact
WHERE value IS NULL AND (component, key) IN (SELECT value ->> 0, value ->> 1 FROM jsonb_each(:rows));

-- name: records_put
-- Insert or replace records.
-- Parameters: rows: [[collection, key, expires_us, offset, length], …]; data
INSERT INTO record (collection, key, expires_us, value)
SELECT rows.value ->> 0, rows.value ->> 1, rows.value ->> 2, substr(:data, 1 + rows.value ->> 3, rows.value ->> 4)
FROM jsonb_each(:rows) AS rows WHERE true
ON CONFLICT (collection, key) DO UPDATE SET expires_us = excluded.expires_us, value = excluded.value;

-- name: records_remove
-- Delete records.
-- Parameters: rows: [[collection, key], …]
DELETE FROM record WHERE (collection, key) IN (SELECT rows.value ->> 0, rows.value ->> 1 FROM jsonb_each(:rows) AS rows);

-- name: definitions_add
-- Insert workflow definitions. The version is a hash of the content, so an existing row is identical.
-- Parameters: rows: [[version, name, created_us, offset, length], …]; data
INSERT OR IGNORE INTO definition (version, name, created_us, content)
SELECT value ->> 0, value ->> 1, value ->> 2, substr(:data, 1 + value ->> 3, value ->> 4) FROM jsonb_each(:rows);

-- name: runs_put
-- Insert or update one run. Its values are bound, because JSON functions would copy a large input several times.
-- Parameters: id, state, version, name, tenant, priority, created_us, ended_us, tries, input, output, failure, callback
INSERT INTO run (id, state, version, name, tenant, priority, created_us, ended_us, tries, input, output, failure, callback)
VALUES (
    :id, :state, :version, :name, :tenant, :priority, :created_us, :ended_us, :tries, :input, :output, :failure, :callback
)
ON CONFLICT (id) DO UPDATE SET
    state = excluded.state, version = excluded.version, priority = excluded.priority, ended_us = excluded.ended_us,
    tries = excluded.tries, input = excluded.input, output = excluded.output, failure = excluded.failure;

-- name: steps_remove
-- Delete the rows of steps that will run again.
-- Parameters: rows: [[run, number, item], …]
DELETE FROM step WHERE (run, number, item) IN (SELECT value ->> 0, value ->> 1, value ->> 2 FROM jsonb_each(:rows));

-- name: steps_put
-- Insert or update steps.
-- Parameters: rows: [[run, number, item, task, state, at_us, data, failure, …], …]
INSERT INTO step (run, number, item, task, state, at_us, data, failure)
SELECT
    value ->> 0, value ->> 1, value ->> 2, value ->> 3, value ->> 4, value ->> 5, value ->> 6, value ->> 7
FROM jsonb_each(:rows)
WHERE true
ON CONFLICT (run, number, item) DO UPDATE SET
    task = excluded.task, state = excluded.state, at_us = excluded.at_us, data = excluded.data, failure = excluded.failure;

-- name: purge_choose
-- Select the live tasks in the given id ranges. Each range belongs to one id slot; ids of other slots inside it are
-- skipped.
-- Returns: [[id, shard], …]
-- Parameters: rows: [[first, last], …]; limit
SELECT json_group_array(json_array(id, shard)) FROM (
    SELECT DISTINCT live.id, live.shard FROM jsonb_each(:rows) AS rows CROSS JOIN live
    ON live.id BETWEEN rows.value ->> 0 AND rows.value ->> 1 AND (live.id >> 12) & 1023 = (rows.value ->> 0 >> 12) & 1023
    LIMIT :limit
);

-- name: payloads_remove
-- Delete the arguments of deleted tasks.
-- Parameters: ids: [id, …]
DELETE FROM payload WHERE id IN (SELECT value FROM json_each(:ids));

-- name: history_remove
-- Delete the older history entries of deleted tasks.
-- Parameters: ids: [id, …]
DELETE FROM history_part WHERE task IN (SELECT value FROM json_each(:ids));

-- name: links_remove_child
-- Delete the links whose child was deleted.
-- Parameters: ids: [id, …]
DELETE FROM link WHERE child IN (SELECT value FROM json_each(:ids));

-- name: links_remove_parent
-- Delete the links whose parent was deleted.
-- Parameters: ids: [id, …]
DELETE FROM link WHERE parent IN (SELECT value FROM json_each(:ids));

-- name: answers_put
-- Insert or replace entries of the index of answers.
-- Parameters: rows: [[batch, task, handler, digest, occurrence, token_limit, job, completion, offset, length], …]; data
INSERT INTO answer_entry (batch, task, handler, digest, occurrence, token_limit, job, completion, data)
SELECT value ->> 0, value ->> 1, value ->> 2, value ->> 3, value ->> 4, value ->> 5, value ->> 6, value ->> 7,
    substr(:data, 1 + value ->> 8, value ->> 9)
FROM jsonb_each(:rows) WHERE true
ON CONFLICT (batch, task, handler) DO UPDATE SET digest = excluded.digest, occurrence = excluded.occurrence,
    token_limit = excluded.token_limit, job = excluded.job, completion = excluded.completion, data = excluded.data;

-- name: answers_change
-- Set the job and the answer of entries that have no completion yet, or an empty one.
-- Parameters: rows, as for answers_put; data
UPDATE answer_entry SET job = rows.value ->> 6, completion = rows.value ->> 7, data = substr(:data, 1 + rows.value ->> 8, rows.value ->> 9)
FROM jsonb_each(:rows) AS rows
WHERE answer_entry.batch = rows.value ->> 0 AND answer_entry.task = rows.value ->> 1 AND answer_entry.handler = rows.value ->> 2
    AND (answer_entry.completion IS NULL OR answer_entry.completion = '[]');
