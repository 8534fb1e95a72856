-- Statements that delete expired data, and the consistency checks (check_*).

-- name: batch_delete
-- Delete the record of a finished batch. Its rows stay until they are pruned.
-- Parameters: id
DELETE FROM batch WHERE id = :id AND NOT unfinished;

-- name: shards_of_deleted
-- Select the shards that still have rows of a deleted batch.
SELECT json_group_array(id) FROM shard
WHERE batch <> 0 AND tasks > 0 AND NOT EXISTS (SELECT 1 FROM batch WHERE batch.id = shard.batch);

-- name: periods_of
-- Select the stored periods in which tasks may be prunable (prune_periods.py), and the last finish time before before_us.
-- Returns no row unless the kept batches of that age have at least min_rows rows.
-- Returns: (record or NULL, ended_us or 0)
-- Parameters: before_us, min_rows
SELECT
    (SELECT value FROM record WHERE collection = 'pruning' AND key = 'periods'),
    (SELECT coalesce(max(ended_us), 0) FROM outcome WHERE ended_us < min(:before_us, (SELECT clock_us + 1 FROM owner)))
WHERE (SELECT sum(rows) FROM batch WHERE keep AND created_us < :before_us) >= :min_rows;

-- name: periods_put
-- Store those periods.
-- Parameters: value
INSERT INTO record (collection, key, expires_us, value) VALUES ('pruning', 'periods', 0, :value)
ON CONFLICT (collection, key) DO UPDATE SET value = excluded.value;

-- name: prune_progress_forget
-- Delete all records of how far pruning has got. They hold only while the ledger's time does not go back.
DELETE FROM record WHERE collection = 'pruning';

-- name: kept_checksum
-- Select a checksum of the kept batches that had been created by created_us. It falls when one is released or deleted.
-- Parameters: created_us
SELECT CAST(coalesce(sum(1 + id % 2147483647), 0) AS bigint) FROM batch WHERE keep AND created_us <= :created_us;

-- name: first_not_kept
-- Select the first finish time in a period of a task outside the kept batches that had been created by created_us.
-- Parameters: from_us, until_us, created_us
SELECT ended_us FROM outcome INDEXED BY outcome_by_end
WHERE ended_us >= :from_us AND ended_us < :until_us AND shard NOT IN (
    SELECT shard.id FROM batch JOIN shard ON shard.batch = batch.id
    WHERE shard.batch <> 0 AND batch.keep AND batch.created_us <= :created_us
)
ORDER BY ended_us LIMIT 1;

-- name: prune_choose
-- Work in the record collection durable.kept stays as long as its parent task; the keys there start with its id.
-- Select the prunable outcomes that finished before before_us, in order of finish time. Skips the rows of batches
-- that are kept or had not finished by then, the tasks of workflow steps, and parents whose dependents have yet to be
-- notified.
-- Returns: [[id, shard, ended_us], …]
-- Parameters: from_us and until_us (the part of that time to read), before_us, shards: [id, …] (empty for all), limit
SELECT json_group_array(json_array(id, shard, ended_us)) FROM (
    SELECT id, shard, ended_us FROM outcome INDEXED BY outcome_by_end
    WHERE ended_us >= :from_us AND ended_us < :until_us
    AND (:shards = '[]' OR shard IN (SELECT value FROM json_each(:shards)))
    AND shard NOT IN (
        SELECT shard.id FROM batch JOIN shard ON shard.batch = batch.id
        WHERE shard.batch <> 0 AND (batch.keep = 1 OR batch.unfinished = 1 OR batch.ended_us >= :before_us)
    )
    AND shard NOT IN (
        SELECT shard.id FROM batch JOIN shard ON shard.batch = batch.id WHERE shard.batch <> 0 AND EXISTS (
            SELECT 1 FROM record WHERE record.collection = 'durable.kept'
            AND record.key >= printf('%019d/', shard.batch)
            AND record.key < printf('%019d0', shard.batch)
        )
    )
    AND id NOT IN (SELECT parent FROM release)
    AND NOT EXISTS (SELECT 1 FROM step WHERE step.task = outcome.id AND step.task <> 0)
    AND NOT EXISTS (
        SELECT 1 FROM record WHERE record.collection = 'durable.kept'
        AND record.key >= printf('%019d/', outcome.id)
        AND record.key < printf('%019d0', outcome.id)
    )
    ORDER BY ended_us, id LIMIT :limit
);

-- name: delete_choose
-- Select these outcomes, except the tasks of workflow steps and parents whose dependents have yet to be notified.
-- Returns: [[id, shard, ended_us], …]
-- Parameters: ids: [id, …]
SELECT json_group_array(json_array(id, shard, ended_us)) FROM outcome
WHERE id IN (SELECT value FROM json_each(:ids)) AND id NOT IN (SELECT parent FROM release)
AND NOT EXISTS (SELECT 1 FROM step WHERE step.task = outcome.id AND step.task <> 0);

-- name: records_erase
-- Delete the records in some ranges of keys, which include both ends.
-- Parameters: ranges: [[collection, first, last], …], limit
DELETE FROM record WHERE rowid IN (
    SELECT record.rowid FROM json_each(:ranges) AS given CROSS JOIN record
    ON record.collection = given.value ->> 0 AND record.key >= given.value ->> 1 AND record.key <= given.value ->> 2 LIMIT :limit
);

-- name: answers_erase
-- Delete the entries in the index of answers of these batches.
-- Parameters: ids: [id, …], limit
DELETE FROM answer_entry WHERE rowid IN (
    SELECT rowid FROM answer_entry WHERE batch IN (SELECT value FROM json_each(:ids)) LIMIT :limit
);

-- name: steps_erase
-- Delete the steps of those of these runs that have finished.
-- Parameters: ids: [id, …], limit
DELETE FROM step WHERE run IN (SELECT value FROM json_each(:ids)) AND (run, number, item) IN (
    SELECT step.run, step.number, step.item FROM run CROSS JOIN step ON step.run = run.id
    WHERE run.id IN (SELECT value FROM json_each(:ids)) AND run.state >= 6 LIMIT :limit
);

-- name: runs_erase
-- Delete those of these runs that have finished.
-- Parameters: ids: [id, …]
DELETE FROM run WHERE id IN (SELECT value FROM json_each(:ids)) AND state >= 6;

-- name: keys_erase
-- Delete an owner's idempotency keys in a range: all of them, or those of some work.
-- Parameters: owner, first, last, all_keys, ids: [id, …], limit
DELETE FROM idempotency WHERE tenant = :owner AND key IN (
    SELECT key FROM idempotency WHERE tenant = :owner AND key BETWEEN :first AND :last
    AND (:all_keys OR task IN (SELECT value FROM json_each(:ids))) LIMIT :limit
);

-- name: keys_of_work_erase
-- Delete the idempotency keys with which these tasks and runs were submitted. Only such keys have a digest.
-- Parameters: ids: [id, …]
DELETE FROM idempotency INDEXED BY idempotency_by_work WHERE task IN (SELECT value FROM json_each(:ids)) AND digest <> '';

-- name: fact_log_erase
-- Delete the log of all facts but the state's. A fact's present value stays, because the next version follows it.
-- Parameters: limit
DELETE FROM fact_log WHERE (component, key, version) IN (
    SELECT component, key, version FROM fact_log AS log WHERE (component < 'state' OR component > 'state') AND NOT EXISTS (
        SELECT 1 FROM fact WHERE fact.component = log.component AND fact.key = log.key AND fact.version = log.version
    ) LIMIT :limit
);

-- name: shards_erase
-- Delete a tenant's empty shards, except those that the scheduler holds in memory or an unfinished batch needs.
-- Parameters: tenant, held: [id, …]
DELETE FROM shard WHERE tenant = :tenant AND tasks = 0 AND id NOT IN (SELECT value FROM json_each(:held))
AND NOT EXISTS (SELECT 1 FROM batch WHERE batch.id = shard.batch AND batch.unfinished = 1);

-- name: runs_going
-- Mark the runs that finished before before_us for deletion. Lookups no longer return them.
-- Parameters: before_us, limit
UPDATE run SET going = 1 WHERE id IN (
    SELECT id FROM run INDEXED BY run_by_end WHERE state >= 6 AND going = 0 AND ended_us < :before_us
    AND NOT EXISTS (
        SELECT 1 FROM record WHERE record.collection = 'durable.kept'
        AND record.key >= printf('%019d/', run.id)
        AND record.key < printf('%019d0', run.id)
    )
    ORDER BY ended_us, id LIMIT :limit
);

-- name: steps_forget
-- Delete the steps of runs that are marked for deletion. Without the first condition, SQLite reads all steps.
-- Parameters: limit
DELETE FROM step WHERE run IN (SELECT id FROM run INDEXED BY run_going WHERE going = 1) AND (run, number, item) IN (
    SELECT step.run, step.number, step.item FROM run INDEXED BY run_going CROSS JOIN step ON step.run = run.id WHERE run.going = 1 LIMIT :limit
);

-- name: runs_forget
-- Delete the marked runs that have no steps left.
DELETE FROM run WHERE id IN (
    SELECT id FROM run INDEXED BY run_going WHERE going = 1 AND NOT EXISTS (SELECT 1 FROM step WHERE step.run = run.id)
);

-- name: definitions_forget
-- Delete the definitions that no run uses, unless their workflow is published.
DELETE FROM definition WHERE NOT EXISTS (SELECT 1 FROM run WHERE run.version = definition.version)
    AND NOT EXISTS (SELECT 1 FROM fact WHERE fact.component = 'workflow' AND fact.key = definition.name);

-- name: outcomes_remove
-- Delete the given outcomes.
-- Parameters: ids: [id, …]
DELETE FROM outcome WHERE id IN (SELECT value FROM json_each(:ids));

-- name: answers_forget
-- Delete the entries in the index of answers of the finished or deleted batches that have no tasks left. The recursion
-- reads one entry of each batch.
-- Parameters: limit
WITH RECURSIVE with_entries (id) AS (
    SELECT min(batch) FROM answer_entry
    UNION ALL
    SELECT (SELECT min(batch) FROM answer_entry WHERE batch > with_entries.id) FROM with_entries WHERE id IS NOT NULL
), emptied AS MATERIALIZED (
    SELECT id FROM with_entries WHERE NOT EXISTS (SELECT 1 FROM batch WHERE batch.id = with_entries.id AND batch.unfinished)
    AND NOT EXISTS (SELECT 1 FROM shard WHERE shard.batch = with_entries.id AND shard.batch <> 0 AND shard.tasks > 0)
)
DELETE FROM answer_entry WHERE rowid IN (
    SELECT answer_entry.rowid FROM emptied CROSS JOIN answer_entry ON answer_entry.batch = emptied.id LIMIT :limit
);

-- name: batches_forget
-- Delete the finished batches that were created before before_us, are not kept, and have no tasks left.
-- Parameters: before_us
DELETE FROM batch WHERE unfinished = 0 AND keep = 0 AND created_us < :before_us
AND NOT EXISTS (SELECT 1 FROM shard WHERE shard.batch = batch.id AND shard.batch <> 0 AND shard.tasks > 0)
AND NOT EXISTS (
    SELECT 1 FROM record WHERE record.collection = 'durable.kept'
    AND record.key >= printf('%019d/', batch.id)
    AND record.key < printf('%019d0', batch.id)
);

-- name: shards_forget_unused
-- Delete the empty shards that the scheduler does not hold in memory.
-- Parameters: held: [id, …], limit
DELETE FROM shard WHERE id IN (
    SELECT id FROM shard INDEXED BY shard_unused WHERE tasks = 0 AND id NOT IN (SELECT value FROM json_each(:held))
    AND NOT EXISTS (SELECT 1 FROM batch WHERE batch.id = shard.batch AND batch.unfinished = 1) ORDER BY id LIMIT :limit
);

-- name: shards_forget_batches
-- Delete the empty shards of deleted batches, even if the scheduler holds them in memory.
DELETE FROM shard WHERE tasks = 0 AND batch <> 0 AND NOT EXISTS (SELECT 1 FROM batch WHERE batch.id = shard.batch);

-- name: keys_extend
-- Give the keys of tasks and runs that may be pruned within 7 days of their end the time that they have left.
-- Parameters: before_us, now_us
UPDATE idempotency INDEXED BY idempotency_by_end SET until_us = ended_us + 604800000000 FROM (
    SELECT id, ended_us FROM outcome WHERE ended_us > :now_us - 604800000000 AND ended_us < :before_us
    UNION ALL SELECT id, ended_us FROM run WHERE state >= 6 AND going = 0 AND ended_us > :now_us - 604800000000 AND ended_us < :before_us
) AS work
WHERE work.id = task AND digest <> '' AND until_us < ended_us + 604800000000 AND until_us < :before_us + 604800000000;

-- name: keys_forget
-- Delete the idempotency keys that the look-up counts as expired.
-- Parameters: now_us, limit
DELETE FROM idempotency WHERE (tenant, key) IN (
    SELECT tenant, key FROM idempotency AS row INDEXED BY idempotency_by_end WHERE until_us <= :now_us AND NOT (EXISTS (
        SELECT 1 FROM batch WHERE id = row.task AND (unfinished OR ended_us > :now_us - 604800000000)
    ) OR (row.digest <> '' AND EXISTS (
        SELECT 1 FROM live WHERE id = row.task
        UNION ALL SELECT 1 FROM outcome WHERE id = row.task AND ended_us > :now_us - 604800000000
        UNION ALL SELECT 1 FROM run WHERE id = row.task AND (state < 6 OR ended_us > :now_us - 604800000000)
    )))
    ORDER BY until_us, tenant, key LIMIT :limit
);

-- name: records_forget
-- Delete expired records.
-- Parameters: now_us, limit
DELETE FROM record WHERE rowid IN (
    SELECT rowid FROM record INDEXED BY record_by_expiry WHERE expires_us <> 0 AND expires_us <= :now_us
    ORDER BY expires_us LIMIT :limit
);

-- name: clock_of
-- Select the latest time that the ledger has recorded.
SELECT clock_us FROM owner;

-- name: fact_log_forget
-- Delete the fact log entries that are older than before_us.
-- Parameters: before_us, limit
DELETE FROM fact_log WHERE (component, key, version) IN (
    SELECT component, key, version FROM fact_log INDEXED BY fact_log_by_time WHERE at_us < :before_us ORDER BY at_us LIMIT :limit
);

-- name: check_pages
-- Run SQLite's integrity check. Returns one row per problem, or the single row "ok".
SELECT integrity_check FROM pragma_integrity_check;

-- name: check_owner
-- Count missing owner rows; there must be exactly one.
SELECT 1 - count(*) FROM owner;

-- name: check_both
-- Count tasks that are both live and finished.
SELECT count(*) FROM live JOIN outcome ON outcome.id = live.id;

-- name: check_shards
-- Count tasks whose shard does not exist.
SELECT (SELECT count(*) FROM live WHERE shard NOT IN (SELECT id FROM shard))
    + (SELECT count(*) FROM outcome WHERE shard NOT IN (SELECT id FROM shard));

-- name: check_counts
-- Count shards whose task count is wrong.
WITH held AS (
    SELECT shard, sum(tasks) AS tasks FROM (
        SELECT shard, count(*) AS tasks FROM live GROUP BY shard
        UNION ALL
        SELECT shard, count(*) FROM outcome GROUP BY shard
    ) GROUP BY shard
)
SELECT count(*) FROM shard LEFT JOIN held ON held.shard = shard.id WHERE shard.tasks <> coalesce(held.tasks, 0);

-- name: check_arguments
-- Count live tasks without arguments.
SELECT count(*) FROM live WHERE id NOT IN (SELECT id FROM payload);

-- name: check_orphans
-- Count arguments, checkpoints and histories whose task does not exist.
SELECT
    (SELECT count(*) FROM payload WHERE NOT EXISTS (SELECT 1 FROM live WHERE live.id = payload.id)
        AND NOT EXISTS (SELECT 1 FROM outcome WHERE outcome.id = payload.id))
    + (SELECT count(*) FROM history_part WHERE NOT EXISTS (SELECT 1 FROM live WHERE live.id = task)
        AND NOT EXISTS (SELECT 1 FROM outcome WHERE outcome.id = task))
    + (SELECT count(*) FROM checkpoint WHERE NOT EXISTS (SELECT 1 FROM live WHERE live.id = checkpoint.id));

-- name: check_releases
-- Count parents that are recorded for release but have not finished.
SELECT count(*) FROM release WHERE parent NOT IN (SELECT id FROM outcome);

-- name: check_links
-- Count dependencies on tasks that do not exist.
SELECT count(*) FROM link WHERE NOT EXISTS (SELECT 1 FROM live WHERE live.id = parent)
    AND NOT EXISTS (SELECT 1 FROM outcome WHERE outcome.id = parent);

-- name: check_steps
-- Count steps whose run or task does not exist.
SELECT count(*) FROM step WHERE NOT EXISTS (SELECT 1 FROM run WHERE run.id = step.run)
    OR (task <> 0 AND NOT EXISTS (SELECT 1 FROM live WHERE live.id = task)
        AND NOT EXISTS (SELECT 1 FROM outcome WHERE outcome.id = task));

-- name: check_runs
-- Count runs without a definition, and finished runs that still have a live task.
SELECT (SELECT count(*) FROM run WHERE NOT EXISTS (SELECT 1 FROM definition WHERE definition.version = run.version))
    + (SELECT count(DISTINCT run.id) FROM run JOIN step ON step.run = run.id JOIN live ON live.id = step.task WHERE run.state >= 6);

-- name: check_ids
-- Count tables that hold an id above the recorded high-water mark; a new task, batch or run could reuse that id.
SELECT count(*) FROM (
    SELECT max(id) AS id FROM live UNION ALL SELECT max(id) FROM outcome UNION ALL SELECT max(id) FROM batch
    UNION ALL SELECT max(id) FROM run
)
WHERE id > (SELECT id_high FROM owner);

-- name: check_batches
-- Count batches whose counts of finished rows are wrong. Skips finished batches that are not kept: their rows may be
-- pruned.
WITH counted AS (
    SELECT shard.batch, outcome.state, count(*) AS rows
    FROM outcome JOIN shard ON shard.id = outcome.shard WHERE shard.batch <> 0 GROUP BY shard.batch, outcome.state
), said AS (
    SELECT batch.id AS batch, CAST(ended.key AS INTEGER) AS state, ended.value AS rows
    FROM batch, json_each(batch.ended) AS ended WHERE ended.value <> 0
), judged AS (
    SELECT id FROM batch WHERE keep = 1 OR unfinished = 1
)
SELECT count(*) FROM judged WHERE EXISTS (
    SELECT state, rows FROM counted WHERE counted.batch = judged.id EXCEPT SELECT state, rows FROM said WHERE said.batch = judged.id
) OR EXISTS (
    SELECT state, rows FROM said WHERE said.batch = judged.id EXCEPT SELECT state, rows FROM counted WHERE counted.batch = judged.id
);

-- name: check_order_entries
-- Count live tasks with an order key that have no entry at their position, and entries that belong to no such task.
-- Element 30 of a body is its `Turn`. A negative id is that of a finished task which keeps the turn.
WITH entry AS (
    SELECT CAST(CAST(value AS TEXT) AS INTEGER) AS id, substr(key, instr(key, '/') + 1) AS position
    FROM record WHERE collection = 'order.queues'
), ordered AS (
    SELECT id, CASE WHEN json_valid(body, 8) THEN body ->> '$[30][1]' END AS position FROM live
)
SELECT (SELECT count(*) FROM (SELECT * FROM ordered WHERE position IS NOT NULL EXCEPT SELECT * FROM entry))
    + (SELECT count(*) FROM (SELECT * FROM entry WHERE id > 0 EXCEPT SELECT * FROM ordered WHERE position IS NOT NULL));

-- name: check_order_turns
-- Count tasks that no longer wait although they are not first in their queue, and first tasks that wait although no
-- leader will look at their queue again. Of a finished task that keeps the turn, the leader needs a fact.
WITH entry AS (
    SELECT CAST(CAST(value AS TEXT) AS INTEGER) AS id, substr(key, 1, instr(key, '/') - 1) AS queue,
        row_number() OVER (PARTITION BY substr(key, 1, instr(key, '/')) ORDER BY key) = 1 AS is_first
    FROM record WHERE collection = 'order.queues'
), changed AS (
    SELECT queue.value AS queue FROM fact, json_each(fact.value) AS queue WHERE component = 'order' AND fact.key = 'changed'
)
SELECT count(*) FROM entry LEFT JOIN live USING (id) WHERE CASE
    WHEN entry.id < 0 THEN NOT EXISTS (SELECT 1 FROM fact WHERE component = 'order.kept' AND fact.key = CAST(-entry.id AS TEXT))
    WHEN body IS NULL OR NOT json_valid(body, 8) THEN false
    WHEN body ->> '$[30][2]' THEN state NOT IN (1, 5) OR (is_first AND queue NOT IN (SELECT queue FROM changed))
    ELSE NOT is_first
END;

-- name: check_json
-- Count tasks whose stored JSON is invalid.
SELECT (SELECT count(*) FROM live WHERE NOT json_valid(body, 8))
    + (SELECT count(*) FROM outcome WHERE NOT json_valid(body, 8) OR NOT json_valid(coalesce(failure, '[]')));
