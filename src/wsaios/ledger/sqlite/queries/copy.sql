-- Statements for copying a ledger: pages of rows in the format of ledger/transfer.py, and the progress of the copy.
-- In that format, names are bytes (as on PostgreSQL, because they may contain U+0000) and bodies are JSON strings.

-- name: copy_owner
-- Select the session token of the current or last leader, the high-water marks, and 0 for the intake, which SQLite
-- lacks.
SELECT session, epoch, id_high, clock_us, clean, 0 AS waiting FROM owner;

-- name: copy_epoch
-- Select the number of leaders so far. 0 means that the ledger was never used, and its schema may be incomplete.
SELECT epoch FROM owner;

-- name: copy_owner_raise
-- Raise the high-water marks. Changes no row if the epoch is stale.
-- Parameters: epoch, id_high, clock_us
UPDATE owner SET id_high = max(id_high, :id_high), clock_us = max(clock_us, :clock_us) WHERE epoch = :epoch;

-- name: copy_owner_finish
-- Continue from the source's epoch and take over its clean-shutdown flag. Changes no row if the epoch is stale.
-- Parameters: epoch, next, clean
UPDATE owner SET epoch = max(epoch, :next), clean = :clean WHERE epoch = :epoch;

-- name: copy_mark_make
-- Create the table that marks an unfinished copy. No migration creates it, because it is dropped when the copy
-- completes.
CREATE TABLE copying (
    one    INTEGER PRIMARY KEY CHECK (one = 1),
    source TEXT    NOT NULL,
    word   TEXT    NOT NULL,
    place  TEXT    NOT NULL,
    last   BLOB    NOT NULL,
    rows   INTEGER NOT NULL CHECK (rows >= 0)
) STRICT;

-- name: copy_mark_begin
-- Insert the progress row of a new copy.
-- Parameters: source, word (the copy's token), place (the current table), last (the key of its last copied row), rows
INSERT INTO copying (one, source, word, place, last, rows)
VALUES (1, :source, :word, :place, :last, :rows);

-- name: copy_mark_read
-- Select the progress of the copy.
SELECT source, word, place, last, rows FROM copying;

-- name: copy_mark_advance
-- Record the progress of the copy.
-- Parameters: place, last, rows
UPDATE copying SET place = :place, last = :last, rows = :rows;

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

-- name: copy_forget_log
-- Delete the log rows that a trigger wrote while facts were copied. The real log is copied next.
DELETE FROM fact_log;

-- name: copy_read_batch
-- Select a page of the `batch` table in key order.
-- Parameters: first (the key of the last row read), limit
SELECT id, state, handler, tenant, created_us, sealed_us, rows, keep, CAST(key AS BLOB), ranges, ended, meta, unfinished, ended_us FROM batch
WHERE id > :first ORDER BY id LIMIT :limit;

-- name: copy_add_batch
-- Insert one row into the `batch` table.
-- Parameters: id, state, handler, tenant, created_us, sealed_us, rows, keep, key, ranges, ended, meta, unfinished, ended_us
INSERT INTO batch (id, state, handler, tenant, created_us, sealed_us, rows, keep, key, ranges, ended, meta, unfinished, ended_us)
VALUES (:id, :state, :handler, :tenant, :created_us, :sealed_us, :rows, :keep, CAST(:key AS TEXT), :ranges, :ended, :meta, :unfinished,
    :ended_us);

-- name: copy_read_shard
-- Select a page of the `shard` table in key order.
-- Parameters: first (the key of the last row read), limit
SELECT id, lane, tenant, handler, batch, concurrency_key, grade, accounts, tasks FROM shard
WHERE id > :first ORDER BY id LIMIT :limit;

-- name: copy_add_shard
-- Insert one row into the `shard` table.
-- Parameters: id, lane, tenant, handler, batch, concurrency_key, grade, accounts, tasks
INSERT INTO shard (id, lane, tenant, handler, batch, concurrency_key, grade, accounts, tasks)
VALUES (:id, :lane, :tenant, :handler, :batch, :concurrency_key, :grade, :accounts, :tasks);

-- name: copy_read_live
-- Select a page of the `live` table in key order.
-- Parameters: first (the key of the last row read), limit
SELECT id, shard, state, fence, key, due_us, expires_us, json(body) FROM live
WHERE id > :first ORDER BY id LIMIT :limit;

-- name: copy_add_live
-- Insert one row into the `live` table.
-- Parameters: id, shard, state, fence, key, due_us, expires_us, body
INSERT INTO live (id, shard, state, fence, key, due_us, expires_us, body)
VALUES (:id, :shard, :state, :fence, :key, :due_us, :expires_us, jsonb(:body));

-- name: copy_read_payload
-- Select a page of the `payload` table in key order.
-- Parameters: first (the key of the last row read), limit
SELECT id, codec, data FROM payload
WHERE id > :first ORDER BY id LIMIT :limit;

-- name: copy_add_payload
-- Insert one row into the `payload` table.
-- Parameters: id, codec, data
INSERT INTO payload (id, codec, data)
VALUES (:id, :codec, :data);

-- name: copy_read_checkpoint
-- Select a page of the `checkpoint` table in key order.
-- Parameters: first (the key of the last row read), limit
SELECT id, codec, data FROM checkpoint
WHERE id > :first ORDER BY id LIMIT :limit;

-- name: copy_add_checkpoint
-- Insert one row into the `checkpoint` table.
-- Parameters: id, codec, data
INSERT INTO checkpoint (id, codec, data)
VALUES (:id, :codec, :data);

-- name: copy_read_outcome
-- Select a page of the `outcome` table in key order.
-- Parameters: first (the key of the last row read), limit
SELECT id, fence, state, shard, ended_us, key, expires_us, codec, failure, json(body), result FROM outcome
WHERE id > :first ORDER BY id LIMIT :limit;

-- name: copy_add_outcome
-- Insert one row into the `outcome` table.
-- Parameters: id, fence, state, shard, ended_us, key, expires_us, codec, failure, body, result
INSERT INTO outcome (id, fence, state, shard, ended_us, key, expires_us, codec, failure, body, result)
VALUES (:id, :fence, :state, :shard, :ended_us, :key, :expires_us, :codec, :failure, jsonb(:body), :result);

-- name: copy_read_history_part
-- Select a page of the `history_part` table in key order.
-- Parameters: first, second (the key of the last row read), limit
SELECT task, part, entries FROM history_part
WHERE (task, part) > (:first, :second) ORDER BY task, part LIMIT :limit;

-- name: copy_add_history_part
-- Insert one row into the `history_part` table.
-- Parameters: task, part, entries
INSERT INTO history_part (task, part, entries)
VALUES (:task, :part, :entries);

-- name: copy_read_link
-- Select a page of the `link` table in key order.
-- Parameters: first, second (the key of the last row read), limit
SELECT parent, child FROM link
WHERE (parent, child) > (:first, :second) ORDER BY parent, child LIMIT :limit;

-- name: copy_add_link
-- Insert one row into the `link` table.
-- Parameters: parent, child
INSERT INTO link (parent, child)
VALUES (:parent, :child);

-- name: copy_read_release
-- Select a page of the `release` table in key order.
-- Parameters: first (the key of the last row read), limit
SELECT parent FROM release
WHERE parent > :first ORDER BY parent LIMIT :limit;

-- name: copy_add_release
-- Insert one row into the `release` table.
-- Parameters: parent
INSERT INTO release (parent)
VALUES (:parent);

-- name: copy_read_idempotency
-- Select a page of the `idempotency` table in key order.
-- Parameters: first, second (the key of the last row read), limit
SELECT CAST(tenant AS BLOB), CAST(key AS BLOB), task, digest, until_us FROM idempotency
WHERE (tenant, key) > (CAST(:first AS TEXT), CAST(:second AS TEXT)) ORDER BY tenant, key LIMIT :limit;

-- name: copy_add_idempotency
-- Insert one row into the `idempotency` table.
-- Parameters: tenant, key, task, digest, until_us
INSERT INTO idempotency (tenant, key, task, digest, until_us)
VALUES (CAST(:tenant AS TEXT), CAST(:key AS TEXT), :task, :digest, :until_us);

-- name: copy_read_fact
-- Select a page of the `fact` table in key order.
-- Parameters: first, second (the key of the last row read), limit
SELECT CAST(component AS BLOB), CAST(key AS BLOB), value, version, changed_us FROM fact
WHERE (component, key) > (CAST(:first AS TEXT), CAST(:second AS TEXT)) ORDER BY component, key LIMIT :limit;

-- name: copy_add_fact
-- Insert one row into the `fact` table.
-- Parameters: component, key, value, version, changed_us
INSERT INTO fact (component, key, value, version, changed_us)
VALUES (CAST(:component AS TEXT), CAST(:key AS TEXT), :value, :version, :changed_us);

-- name: copy_read_fact_log
-- Select a page of the `fact_log` table in key order.
-- Parameters: first, second, third (the key of the last row read), limit
SELECT CAST(component AS BLOB), CAST(key AS BLOB), version, value, at_us FROM fact_log
WHERE (component, key, version) > (CAST(:first AS TEXT), CAST(:second AS TEXT), :third) ORDER BY component, key, version LIMIT :limit;

-- name: copy_add_fact_log
-- Insert one row into the `fact_log` table.
-- Parameters: component, key, version, value, at_us
INSERT INTO fact_log (component, key, version, value, at_us)
VALUES (CAST(:component AS TEXT), CAST(:key AS TEXT), :version, :value, :at_us);

-- name: copy_read_definition
-- Select a page of the `definition` table in key order.
-- Parameters: first (the key of the last row read), limit
SELECT version, name, created_us, content FROM definition
WHERE version > :first ORDER BY version LIMIT :limit;

-- name: copy_add_definition
-- Insert one row into the `definition` table.
-- Parameters: version, name, created_us, content
INSERT INTO definition (version, name, created_us, content)
VALUES (:version, :name, :created_us, :content);

-- name: copy_read_run
-- Select a page of the `run` table in key order.
-- Parameters: first (the key of the last row read), limit
SELECT id, state, version, name, tenant, priority, created_us, ended_us, tries, input, output, failure, going,
    callback FROM run
WHERE id > :first ORDER BY id LIMIT :limit;

-- name: copy_add_run
-- Insert one row into the `run` table.
-- Parameters: id, state, version, name, tenant, priority, created_us, ended_us, tries, input, output, failure, going,
--     callback
INSERT INTO run (
    id, state, version, name, tenant, priority, created_us, ended_us, tries, input, output, failure, going, callback
)
VALUES (
    :id, :state, :version, :name, :tenant, :priority, :created_us, :ended_us, :tries, :input, :output, :failure, :going,
    :callback
);

-- name: copy_read_step
-- Select a page of the `step` table in key order.
-- Parameters: first, second, third (the key of the last row read), limit
SELECT run, number, item, task, state, at_us, data, failure FROM step
WHERE (run, number, item) > (:first, :second, :third) ORDER BY run, number, item LIMIT :limit;

-- name: copy_add_step
-- Insert one row into the `step` table.
-- Parameters: run, number, item, task, state, at_us, data, failure
INSERT INTO step (run, number, item, task, state, at_us, data, failure)
VALUES (:run, :number, :item, :task, :state, :at_us, :data, :failure);

-- name: copy_read_record
-- Select a page of the `record` table in key order.
-- Parameters: first, second (the key of the last row read), limit
SELECT CAST(collection AS BLOB), CAST(key AS BLOB), expires_us, value FROM record
WHERE (collection, key) > (CAST(:first AS TEXT), CAST(:second AS TEXT)) ORDER BY collection, key LIMIT :limit;

-- name: copy_add_record
-- Insert one row into the `record` table.
-- Parameters: collection, key, expires_us, value
INSERT INTO record (collection, key, expires_us, value)
VALUES (CAST(:collection AS TEXT), CAST(:key AS TEXT), :expires_us, :value);

-- name: copy_read_answer_entry
-- Select a page of the `answer_entry` table in key order.
-- Parameters: first, second, third (the key of the last row read), limit
SELECT batch, task, handler, digest, occurrence, token_limit, job, completion, data FROM answer_entry
WHERE (batch, task, handler) > (:first, :second, :third) ORDER BY batch, task, handler LIMIT :limit;

-- name: copy_add_answer_entry
-- Insert one row into the `answer_entry` table.
-- Parameters: batch, task, handler, digest, occurrence, token_limit, job, completion, data
INSERT INTO answer_entry (batch, task, handler, digest, occurrence, token_limit, job, completion, data)
VALUES (:batch, :task, :handler, :digest, :occurrence, :token_limit, :job, :completion, :data);
