-- One statement for each family (field) of a Commit. Rows are passed as one array per column, so that no statement runs
-- more than once. Arrays cast from text are built by `_array` in postgres/rows.py; they appear only in `unnest`, where
-- they are parsed once. Cast every parameter: postgres/one_statement.py takes the types of its functions from the casts.
--
-- Some joins say `key = ANY (ARRAY[given.key])`, which the server can only answer by looking up each key. With a plain
-- `=`, a table that was empty at its last vacuum is read whole for each commit, however much it has grown since.
--
-- Frequent statements, in all files, find the owner row by `one = 1`. A long transaction leaves that table with many pages,
-- which a scan would read from then on.

-- name: commit_begin
-- Begin a write transaction. Two leaders can conflict only on the owner row, which the next statement locks.
BEGIN ISOLATION LEVEL READ COMMITTED READ WRITE;

-- name: commit_end
-- Commit the transaction.
COMMIT;

-- name: commit_undo
-- Roll back everything since commit_begin.
ROLLBACK;

-- name: owner_advance
-- Check the epoch, renew the lease and raise the high-water marks. Changes no row if the epoch is stale.
-- Parameters: epoch, id_high, now_us, lease_us
UPDATE owner SET
    id_high = greatest(id_high, :id_high::bigint), clock_us = greatest(clock_us, :now_us::bigint),
    lease_until_us = (extract(epoch FROM clock_timestamp()) * 1000000)::bigint + :lease_us::bigint
WHERE one = 1 AND epoch = :epoch::bigint;

-- name: intake_remove
-- Delete rows from the intake by position.
-- Parameters: places
DELETE FROM intake WHERE place = ANY (:places::bigint[]);

-- name: shards_add
-- Insert new, empty shards.
-- Parameters: ids, lanes, tenants, handlers, batches, concurrency_keys, grades, accounts
INSERT INTO shard (id, lane, tenant, handler, batch, concurrency_key, grade, accounts)
SELECT * FROM unnest(
    :ids::bigint[], :lanes::text[], :tenants::text[], :handlers::text[], :batches::bigint[], :concurrency_keys::text[],
    :grades::smallint[], :accounts::text[]
);

-- name: batches_put
-- Insert or update batches. Each id may appear only once.
-- Parameters: ids, states, handlers, tenants, created_us, sealed_us, rows, keeps, keys, ranges, ended, metas,
--     unfinished
INSERT INTO batch (id, state, handler, tenant, created_us, sealed_us, rows, keep, key, ranges, ended, meta, unfinished, ended_us)
SELECT *, (SELECT clock_us FROM owner WHERE one = 1) FROM unnest(
    :ids::bigint[], :states::smallint[], :handlers::text[], :tenants::text[], :created_us::bigint[], :sealed_us::bigint[],
    :rows::bigint[], :keeps::boolean[], :keys::bytea[], :ranges::json[], :ended::json[], :metas::json[], :unfinished::boolean[]
)
ON CONFLICT (id) DO UPDATE SET
    state = excluded.state, handler = excluded.handler, tenant = excluded.tenant, created_us = excluded.created_us,
    sealed_us = excluded.sealed_us, rows = excluded.rows, keep = excluded.keep, key = excluded.key,
    ranges = excluded.ranges, ended = excluded.ended, meta = excluded.meta, unfinished = excluded.unfinished,
    ended_us = CASE WHEN batch.unfinished THEN excluded.ended_us ELSE batch.ended_us END;

-- name: outcomes_recall
-- Delete the outcomes of replayed tasks. The new fence must be higher than the one the task finished with.
-- Parameters: ids, shards, fences
DELETE FROM outcome USING unnest(:ids::text::bigint[], :shards::text::bigint[], :fences::text::bigint[])
    AS given (id, shard, fence)
WHERE outcome.id = given.id AND outcome.shard = given.shard AND outcome.fence < given.fence;

-- name: tasks_add
-- Insert live tasks.
-- Parameters: ids, shards, states, fences, keys, due_us, expires_us, bodies
INSERT INTO live (id, shard, state, fence, key, due_us, expires_us, body)
SELECT * FROM unnest(
    :ids::text::bigint[], :shards::text::bigint[], :states::text::smallint[], :fences::text::bigint[], :keys::text::bigint[],
    :due_us::text::bigint[], :expires_us::text::bigint[], :bodies::text::json[]
);

-- name: shards_grow
-- Add to the task counts of shards. Each id may appear only once; an unknown shard changes no row.
-- Parameters: ids, tasks
UPDATE shard SET tasks = shard.tasks + given.tasks FROM unnest(:ids::bigint[], :tasks::bigint[]) AS given (id, tasks)
WHERE shard.id = ANY (ARRAY[given.id]);

-- name: payloads_add
-- Insert the arguments of new tasks.
-- Parameters: ids, codecs, data
INSERT INTO payload (id, codec, data) SELECT * FROM unnest(:ids::text::bigint[], :codecs::text::smallint[], :data::bytea[]);

-- name: tasks_pass
-- Move live tasks to the shard of their next handler. Only rows that still have the stored fence change.
-- Parameters: ids, stored_fences, old_shards, shards
UPDATE live SET shard = given.shard
FROM unnest(:ids::bigint[], :stored_fences::bigint[], :old_shards::bigint[], :shards::bigint[]) AS given (id, stored_fence, was, shard)
WHERE live.id = ANY (ARRAY[given.id]) AND live.fence = given.stored_fence AND live.shard = given.was;

-- name: payloads_change
-- Replace the arguments of live tasks. Raw data (codec 2) is appended to a raw payload.
-- Parameters: ids, codecs, data
UPDATE payload SET codec = given.codec,
    data = CASE WHEN payload.codec = 2 AND given.codec = 2 THEN payload.data || given.data ELSE given.data END
FROM unnest(:ids::text::bigint[], :codecs::text::smallint[], :data::bytea[]) AS given (id, codec, data)
WHERE payload.id = given.id;

-- name: tasks_change
-- Update live tasks. Only rows that still have the stored fence and the given shard change.
-- Parameters: ids, shards, states, fences, keys, due_us, expires_us, bodies, stored_fences
UPDATE live SET
    state = given.state, fence = given.fence, key = given.key, due_us = given.due_us, expires_us = given.expires_us, body = given.body
FROM unnest(
    :ids::text::bigint[], :shards::text::bigint[], :states::text::smallint[], :fences::text::bigint[], :keys::text::bigint[],
    :due_us::text::bigint[], :expires_us::text::bigint[], :bodies::text::json[], :stored_fences::text::bigint[]
) AS given (id, shard, state, fence, key, due_us, expires_us, body, stored_fence)
WHERE live.id = ANY (ARRAY[given.id]) AND live.fence = given.stored_fence AND live.shard = given.shard;

-- name: history_add
-- Insert the older entries of long task histories.
-- Parameters: tasks, parts, entries
INSERT INTO history_part (task, part, entries) SELECT * FROM unnest(:tasks::bigint[], :parts::integer[], :entries::json[]);

-- name: checkpoints_put
-- Store the latest checkpoint of running tasks. Each id may appear only once.
-- Parameters: ids, codecs, data
INSERT INTO checkpoint (id, codec, data) SELECT * FROM unnest(:ids::text::bigint[], :codecs::text::smallint[], :data::bytea[])
ON CONFLICT (id) DO UPDATE SET codec = excluded.codec, data = excluded.data;

-- name: checkpoints_any
-- Check whether any checkpoint exists. Most ledgers have none, and then finishing a task skips checkpoints_remove.
SELECT EXISTS (SELECT 1 FROM checkpoint);

-- name: outcomes_add
-- Insert one outcome for each finished task whose live row still has the stored fence.
-- Parameters: ids, stored_fences, fences, states, shards, ended_us, keys, expires_us, codecs, failures, bodies, results
INSERT INTO outcome (id, fence, state, shard, ended_us, key, expires_us, codec, failure, body, result)
SELECT
    given.id, given.fence, given.state, given.shard, given.ended_us, given.key, given.expires_us, given.codec, given.failure,
    given.body, given.result
FROM unnest(
    :ids::text::bigint[], :stored_fences::text::bigint[], :fences::text::bigint[], :states::text::smallint[],
    :shards::text::bigint[], :ended_us::text::bigint[], :keys::text::bigint[], :expires_us::text::bigint[],
    :codecs::text::smallint[], :failures::text::json[], :bodies::text::json[], :results::bytea[]
) AS given (id, stored_fence, fence, state, shard, ended_us, key, expires_us, codec, failure, body, result)
JOIN live ON live.id = ANY (ARRAY[given.id]) AND live.fence = given.stored_fence AND live.shard = given.shard;

-- name: tasks_remove
-- Delete the live rows of finished tasks.
-- Parameters: ids
DELETE FROM live WHERE id = ANY (:ids::bigint[]);

-- name: checkpoints_remove
-- Delete the checkpoints of the given tasks.
-- Parameters: ids
DELETE FROM checkpoint WHERE id = ANY (:ids::bigint[]);

-- name: links_add
-- Insert dependency links, ignoring those that exist.
-- Parameters: parents, children
INSERT INTO link (parent, child) SELECT * FROM unnest(:parents::bigint[], :children::bigint[]) ON CONFLICT DO NOTHING;

-- name: links_remove
-- Delete the links whose child has been notified that its parent finished.
-- Parameters: parents, children
DELETE FROM link USING unnest(:parents::bigint[], :children::bigint[]) AS given (parent, child)
WHERE link.parent = given.parent AND link.child = given.child;

-- name: releases_add
-- Record finished parents whose dependents have yet to be notified.
-- Parameters: ids
INSERT INTO release (parent) SELECT * FROM unnest(:ids::bigint[]) ON CONFLICT DO NOTHING;

-- name: releases_remove
-- Delete the records of parents whose dependents have all been notified.
-- Parameters: ids
DELETE FROM release WHERE parent = ANY (:ids::bigint[]);

-- name: keys_put
-- Store idempotency keys; each may appear only once. An unexpired key of another task is kept and changes no row. A key
-- without a digest only records that a client sent the task, so the latest write wins.
-- Parameters: tenants, keys, tasks, digests, until_us, now_us
INSERT INTO idempotency (tenant, key, task, digest, until_us)
SELECT * FROM unnest(:tenants::bytea[], :keys::bytea[], :tasks::bigint[], :digests::text[], :until_us::bigint[])
ON CONFLICT (tenant, key) DO UPDATE SET task = excluded.task, digest = excluded.digest, until_us = excluded.until_us
WHERE idempotency.until_us <= :now_us::bigint OR idempotency.task = excluded.task OR idempotency.digest = '';

-- name: facts_put
-- Apply and log fact changes in order; a NULL value is a removal. A recreated fact continues from its last logged
-- version. A statement may change a row only once, so versions are computed here (SQLite uses triggers).
-- Each change looks up its own version. These sessions have only nested loops, so a join of two lists would be quadratic.
-- Parameters: components, keys, texts, now_us
WITH given AS (
    SELECT component, key, sha256(key) AS digest, value,
        row_number() OVER steps AS step, count(*) OVER (PARTITION BY component, key) AS steps
    FROM unnest(:components::bytea[], :keys::bytea[], :texts::json[]) WITH ORDINALITY AS rows (component, key, value, place)
    WINDOW steps AS (PARTITION BY component, key ORDER BY place)
), made AS (
    SELECT component, key, digest, value, steps - step AS later, step + greatest(
        coalesce((SELECT version FROM fact WHERE fact.component = given.component AND fact.digest = given.digest), 0),
        coalesce((SELECT max(version) FROM fact_log AS log WHERE log.component = given.component AND log.digest = given.digest), 0)
    ) AS version
    FROM given WHERE steps - step < 64
), logged AS (
    INSERT INTO fact_log (component, key, version, value, at_us)
    SELECT component, key, version, value, :now_us::bigint FROM made
), trimmed AS (
    DELETE FROM fact_log USING made
    WHERE made.later = 0 AND made.version > 64 AND fact_log.component = ANY (ARRAY[made.component])
        AND fact_log.digest = made.digest AND fact_log.version <= made.version - 64
)
INSERT INTO fact (component, key, value, version, changed_us)
SELECT component, key, value, version, :now_us::bigint FROM made WHERE later = 0
ON CONFLICT (component, digest) DO UPDATE SET value = excluded.value, version = excluded.version, changed_us = excluded.changed_us;

-- name: facts_remove
-- Delete the facts whose value was set to NULL. Their log is kept.
-- Parameters: components, keys
DELETE FROM fact USING unnest(:components::bytea[], :keys::bytea[]) AS given (component, key)
WHERE fact.component = ANY (ARRAY[given.component]) AND fact.digest = sha256(given.key) AND fact.value IS NULL;

-- name: records_put
-- Insert or replace records.
-- Parameters: collections, keys, expires_us, contents
INSERT INTO record (collection, key, expires_us, value)
SELECT * FROM unnest(:collections::bytea[], :keys::bytea[], :expires_us::bigint[], :contents::bytea[])
ON CONFLICT (collection, key) DO UPDATE SET expires_us = excluded.expires_us, value = excluded.value;

-- name: records_remove
-- Delete records.
-- Parameters: collections, keys
DELETE FROM record USING unnest(:collections::bytea[], :keys::bytea[]) AS given (collection, key)
WHERE record.collection = ANY (ARRAY[given.collection]) AND record.key = given.key;

-- name: definitions_add
-- Insert workflow definitions. The version is a hash of the content, so an existing row is identical.
-- Parameters: versions, names, created_us, contents
INSERT INTO definition (version, name, created_us, content)
SELECT * FROM unnest(:versions::text[], :names::text[], :created_us::bigint[], :contents::bytea[]) ON CONFLICT DO NOTHING;

-- name: runs_put
-- Insert or update runs. Each id may appear only once.
-- Parameters: ids, states, versions, names, tenants, priorities, created_us, ended_us, tries, inputs, outputs,
--     failures, callbacks
INSERT INTO run (id, state, version, name, tenant, priority, created_us, ended_us, tries, input, output, failure, callback)
SELECT * FROM unnest(
    :ids::bigint[], :states::smallint[], :versions::text[], :names::text[], :tenants::text[], :priorities::bigint[],
    :created_us::bigint[], :ended_us::bigint[], :tries::integer[], :inputs::json[], :outputs::json[], :failures::json[],
    :callbacks::text[]
)
ON CONFLICT (id) DO UPDATE SET
    state = excluded.state, version = excluded.version, priority = excluded.priority, ended_us = excluded.ended_us,
    tries = excluded.tries, input = excluded.input, output = excluded.output, failure = excluded.failure;

-- name: steps_remove
-- Delete the rows of steps that will run again.
-- Parameters: runs, numbers, items
DELETE FROM step USING unnest(:runs::bigint[], :numbers::integer[], :items::integer[]) AS given (run, number, item)
WHERE step.run = ANY (ARRAY[given.run]) AND step.number = given.number AND step.item = given.item;

-- name: steps_put
-- Insert or update steps. Each key may appear only once.
-- Parameters: runs, numbers, items, tasks, states, at_us, datas, failures
INSERT INTO step (run, number, item, task, state, at_us, data, failure)
SELECT * FROM unnest(
    :runs::bigint[], :numbers::integer[], :items::integer[], :tasks::bigint[], :states::smallint[], :at_us::bigint[],
    :datas::json[], :failures::json[]
)
ON CONFLICT (run, number, item) DO UPDATE SET
    task = excluded.task, state = excluded.state, at_us = excluded.at_us, data = excluded.data, failure = excluded.failure;

-- name: purge_choose
-- Select the live tasks in the given id ranges. Each range belongs to one id slot; ids of other slots inside it are
-- skipped.
-- Returns: (id, shard)
-- Parameters: firsts, lasts, limit
SELECT DISTINCT live.id, live.shard FROM unnest(:firsts::bigint[], :lasts::bigint[]) AS given (first, last)
JOIN live ON live.id BETWEEN given.first AND given.last AND (live.id >> 12) & 1023 = (given.first >> 12) & 1023
ORDER BY live.id LIMIT :limit::bigint;

-- name: payloads_remove
-- Delete the arguments of deleted tasks.
-- Parameters: ids
DELETE FROM payload WHERE id = ANY (:ids::bigint[])
    AND id >= (SELECT min(id) FROM unnest(:ids::bigint[]) AS given (id))
    AND id <= (SELECT max(id) FROM unnest(:ids::bigint[]) AS given (id));

-- name: history_remove
-- Delete the older history entries of deleted tasks.
-- Parameters: ids
DELETE FROM history_part WHERE task = ANY (:ids::bigint[])
    AND task >= (SELECT min(id) FROM unnest(:ids::bigint[]) AS given (id))
    AND task <= (SELECT max(id) FROM unnest(:ids::bigint[]) AS given (id));

-- name: links_remove_child
-- Delete the links whose child was deleted.
-- Parameters: ids
DELETE FROM link WHERE child = ANY (:ids::bigint[]);

-- name: links_remove_parent
-- Delete the links whose parent was deleted.
-- Parameters: ids
DELETE FROM link WHERE parent = ANY (:ids::bigint[]);

-- name: answers_put
-- Insert or replace entries of the index of answers. Each may appear only once.
-- Parameters: batches, tasks, handlers, digests, occurrences, token_limits, jobs, completions, contents
INSERT INTO answer_entry (batch, task, handler, digest, occurrence, token_limit, job, completion, data)
SELECT * FROM unnest(
    :batches::bigint[], :tasks::bigint[], :handlers::text[], :digests::text[], :occurrences::bigint[],
    :token_limits::bigint[], :jobs::text[], :completions::text[], :contents::bytea[]
)
ON CONFLICT (batch, task, handler) DO UPDATE SET digest = excluded.digest, occurrence = excluded.occurrence,
    token_limit = excluded.token_limit, job = excluded.job, completion = excluded.completion, data = excluded.data;

-- name: answers_change
-- Set the job and the answer of entries that have no completion yet, or an empty one.
-- Parameters: batches, tasks, handlers, jobs, completions, contents
UPDATE answer_entry SET job = given.job, completion = given.completion, data = given.data
FROM unnest(:batches::bigint[], :tasks::bigint[], :handlers::text[], :jobs::text[], :completions::text[], :contents::bytea[])
    AS given (batch, task, handler, job, completion, data)
WHERE answer_entry.batch = ANY (ARRAY[given.batch]) AND answer_entry.task = given.task AND answer_entry.handler = given.handler
    AND (answer_entry.completion IS NULL OR answer_entry.completion = '[]');
