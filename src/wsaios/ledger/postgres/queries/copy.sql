-- Statements for copying a ledger: pages of rows in the format of ledger/transfer.py, and the progress of the copy.
-- Rows are written with COPY, so there are no statements that insert them.

-- name: copy_owner
-- Select the session token of the current or last leader, the high-water marks, and the number of ready intake rows.
SELECT session, epoch, id_high, clock_us, clean, (SELECT count(*) FROM intake WHERE ready) AS waiting FROM owner;

-- name: copy_epoch
-- Select the number of leaders so far. 0 means that the ledger was never used, and its schema may be incomplete.
SELECT epoch FROM owner;

-- name: copy_ids_raise
-- Advance the intake's id sequence past the highest id issued so far.
-- Parameters: id_high
SELECT setval('intake_id', greatest(last_value, ((:id_high::bigint >> 22) + 1) << 12)) FROM intake_id;

-- name: copy_owner_finish
-- Continue from the source's epoch and take over its clean-shutdown flag. Changes no row if the epoch is stale.
-- Parameters: epoch, next, clean
UPDATE owner SET epoch = greatest(epoch, :next::bigint), clean = :clean::boolean WHERE epoch = :epoch::bigint;

-- name: copy_mark_make
-- Create the table that marks an unfinished copy. No migration creates it, because it is dropped when the copy
-- completes.
CREATE TABLE copying (
    one    smallint PRIMARY KEY CHECK (one = 1),
    source text NOT NULL,
    word   text NOT NULL,
    place  text NOT NULL,
    last   bytea NOT NULL,
    rows   bigint NOT NULL CHECK (rows >= 0)
);

-- name: copy_mark_begin
-- Insert the progress row of a new copy.
-- Parameters: source, word (the copy's token), place (the current table), last (the key of its last copied row), rows
INSERT INTO copying (one, source, word, place, last, rows)
VALUES (1, :source::text, :word::text, :place::text, :last::bytea, :rows::bigint);

-- name: copy_mark_read
-- Select the progress of the copy.
SELECT source, word, place, last, rows FROM copying;

-- name: copy_mark_advance
-- Record the progress of the copy.
-- Parameters: place, last, rows
UPDATE copying SET place = :place::text, last = :last::bytea, rows = :rows::bigint;

-- name: copy_mark_drop
-- Mark the copy as complete.
DROP TABLE copying;

-- name: copy_counts
-- Count the rows of each table.
-- Returns: (table, rows)
SELECT 'batch' AS name, count(*) AS rows FROM batch
UNION ALL SELECT 'shard', count(*) FROM shard
UNION ALL SELECT 'live', count(*) FROM live
UNION ALL SELECT 'payload', count(*) FROM payload
UNION ALL SELECT 'checkpoint', count(*) FROM checkpoint
UNION ALL SELECT 'outcome', count(*) FROM outcome
UNION ALL SELECT 'history_part', count(*) FROM history_part
UNION ALL SELECT 'link', count(*) FROM link
UNION ALL SELECT 'release', count(*) FROM release
UNION ALL SELECT 'idempotency', count(*) FROM idempotency
UNION ALL SELECT 'definition', count(*) FROM definition
UNION ALL SELECT 'run', count(*) FROM run
UNION ALL SELECT 'step', count(*) FROM step
UNION ALL SELECT 'fact', count(*) FROM fact
UNION ALL SELECT 'fact_log', count(*) FROM fact_log
UNION ALL SELECT 'record', count(*) FROM record
UNION ALL SELECT 'answer_entry', count(*) FROM answer_entry;

-- name: copy_read_batch
-- Select a page of the `batch` table in key order.
-- Parameters: first (the key of the last row read), limit
SELECT id, state, handler, tenant, created_us, sealed_us, rows, keep, key, ranges, ended, meta, unfinished, ended_us FROM batch
WHERE id > :first::bigint ORDER BY id LIMIT :limit::bigint;

-- name: copy_read_shard
-- Select a page of the `shard` table in key order.
-- Parameters: first (the key of the last row read), limit
SELECT id, lane, tenant, handler, batch, concurrency_key, grade, accounts, tasks FROM shard
WHERE id > :first::bigint ORDER BY id LIMIT :limit::bigint;

-- name: copy_read_live
-- Select a page of the `live` table in key order.
-- Parameters: first (the key of the last row read), limit
SELECT id, shard, state, fence, key, due_us, expires_us, body FROM live
WHERE id > :first::bigint ORDER BY id LIMIT :limit::bigint;

-- name: copy_read_payload
-- Select a page of the `payload` table in key order.
-- Parameters: first (the key of the last row read), limit
SELECT id, codec, data FROM payload
WHERE id > :first::bigint ORDER BY id LIMIT :limit::bigint;

-- name: copy_read_checkpoint
-- Select a page of the `checkpoint` table in key order.
-- Parameters: first (the key of the last row read), limit
SELECT id, codec, data FROM checkpoint
WHERE id > :first::bigint ORDER BY id LIMIT :limit::bigint;

-- name: copy_read_outcome
-- Select a page of the `outcome` table in key order.
-- Parameters: first (the key of the last row read), limit
SELECT id, fence, state, shard, ended_us, key, expires_us, codec, failure, body, result FROM outcome
WHERE id > :first::bigint ORDER BY id LIMIT :limit::bigint;

-- name: copy_read_history_part
-- Select a page of the `history_part` table in key order.
-- Parameters: first, second (the key of the last row read), limit
SELECT task, part, entries FROM history_part
WHERE (task, part) > (:first::bigint, :second::bigint) ORDER BY task, part LIMIT :limit::bigint;

-- name: copy_read_link
-- Select a page of the `link` table in key order.
-- Parameters: first, second (the key of the last row read), limit
SELECT parent, child FROM link
WHERE (parent, child) > (:first::bigint, :second::bigint) ORDER BY parent, child LIMIT :limit::bigint;

-- name: copy_read_release
-- Select a page of the `release` table in key order.
-- Parameters: first (the key of the last row read), limit
SELECT parent FROM release
WHERE parent > :first::bigint ORDER BY parent LIMIT :limit::bigint;

-- name: copy_read_idempotency
-- Select a page of the `idempotency` table in key order.
-- Parameters: first, second (the key of the last row read), limit
SELECT tenant, key, task, digest, until_us FROM idempotency
WHERE (tenant, key) > (:first::bytea, :second::bytea) ORDER BY tenant, key LIMIT :limit::bigint;

-- name: copy_read_fact
-- Select a page of facts, ordered by component and key digest, which is how they are indexed.
-- Parameters: first, second (the key of the last row read), limit
SELECT component, key, value, version, changed_us FROM fact
WHERE (component, digest) > (:first::bytea, sha256(:second::bytea)) ORDER BY component, digest LIMIT :limit::bigint;

-- name: copy_read_fact_log
-- Select a page of the fact log, ordered by component, key digest and version.
-- Parameters: first, second, third (the key of the last row read), limit
SELECT component, key, version, value, at_us FROM fact_log
WHERE (component, digest, version) > (:first::bytea, sha256(:second::bytea), :third::bigint)
ORDER BY component, digest, version LIMIT :limit::bigint;

-- name: copy_read_definition
-- Select a page of the `definition` table in key order.
-- Parameters: first (the key of the last row read), limit
SELECT version, name, created_us, content FROM definition
WHERE version > :first::text ORDER BY version LIMIT :limit::bigint;

-- name: copy_read_run
-- Select a page of the `run` table in key order.
-- Parameters: first (the key of the last row read), limit
SELECT id, state, version, name, tenant, priority, created_us, ended_us, tries, input, output, failure, going,
    callback FROM run
WHERE id > :first::bigint ORDER BY id LIMIT :limit::bigint;

-- name: copy_read_step
-- Select a page of the `step` table in key order.
-- Parameters: first, second, third (the key of the last row read), limit
SELECT run, number, item, task, state, at_us, data, failure FROM step
WHERE (run, number, item) > (:first::bigint, :second::bigint, :third::bigint) ORDER BY run, number, item LIMIT :limit::bigint;

-- name: copy_read_record
-- Select a page of the `record` table in key order.
-- Parameters: first, second (the key of the last row read), limit
SELECT collection, key, expires_us, value FROM record
WHERE (collection, key) > (:first::bytea, :second::bytea) ORDER BY collection, key LIMIT :limit::bigint;

-- name: copy_read_answer_entry
-- Select a page of the `answer_entry` table in key order.
-- Parameters: first, second, third (the key of the last row read), limit
SELECT batch, task, handler, digest, occurrence, token_limit, job, completion, data FROM answer_entry
WHERE (batch, task, handler) > (:first::bigint, :second::bigint, :third::text) ORDER BY batch, task, handler LIMIT :limit::bigint;
