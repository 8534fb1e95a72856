-- Statements that delete expired data, and the consistency checks (check_*).

-- name: pins_take
-- Block new dependencies on tasks until this transaction ends. Returns the locks that it could not take because a
-- client is adding a dependency (0010_parents_stay.sql).
SELECT pins_take();

-- name: pruned_note
-- Record the latest finish time of any pruned task, for transactions with an older snapshot.
-- Parameters: ended_us
SELECT setval('pruned_until', greatest(last_value, :ended_us::bigint)) FROM pruned_until;

-- name: prune_hurry
-- Set a short lock timeout for this session.
SET lock_timeout = '200ms';

-- name: prune_hurry_no_more
-- Restore the default lock timeout.
RESET lock_timeout;

-- name: batch_delete
-- Delete the record of a finished batch. Its rows stay until they are pruned.
-- Parameters: id
DELETE FROM batch WHERE id = :id::bigint AND NOT unfinished;

-- name: shards_of_deleted
-- Select the shards that still have rows of a deleted batch.
SELECT ARRAY(SELECT id FROM shard
WHERE batch <> 0 AND tasks > 0 AND NOT EXISTS (SELECT 1 FROM batch WHERE batch.id = shard.batch));

-- name: periods_of
-- Select the stored periods in which tasks may be prunable (prune_periods.py), and the last finish time before before_us.
-- Returns no row unless the kept batches of that age have at least min_rows rows.
-- Returns: (record or NULL, ended_us or 0)
-- Parameters: before_us, min_rows
SELECT
    (SELECT value FROM record WHERE collection = 'pruning'::bytea AND key = 'periods'::bytea),
    (SELECT coalesce(max(ended_us), 0) FROM outcome WHERE ended_us < least(:before_us::bigint, (SELECT clock_us + 1 FROM owner)))
WHERE (SELECT sum(rows) FROM batch WHERE keep AND created_us < :before_us::bigint) >= :min_rows::bigint;

-- name: periods_put
-- Store those periods.
-- Parameters: value
INSERT INTO record (collection, key, expires_us, value) VALUES ('pruning'::bytea, 'periods'::bytea, 0, :value::bytea)
ON CONFLICT (collection, key) DO UPDATE SET value = excluded.value;

-- name: prune_progress_forget
-- Delete all records of how far pruning has got. They hold only while the ledger's time does not go back.
DELETE FROM record WHERE collection = 'pruning'::bytea;

-- name: kept_checksum
-- Select a checksum of the kept batches that had been created by created_us. It falls when one is released or deleted.
-- Parameters: created_us
SELECT CAST(coalesce(sum(1 + id % 2147483647), 0) AS bigint) FROM batch WHERE keep AND created_us <= :created_us::bigint;

-- name: first_not_kept
-- Select the first finish time in a period of a task outside the kept batches that had been created by created_us.
-- Parameters: from_us, until_us, created_us
SELECT ended_us FROM outcome
WHERE ended_us >= :from_us::bigint AND ended_us < :until_us::bigint AND shard NOT IN (
    SELECT shard.id FROM batch JOIN shard ON shard.batch = batch.id
    WHERE shard.batch <> 0 AND batch.keep AND batch.created_us <= :created_us::bigint
)
ORDER BY ended_us LIMIT 1;

-- name: prune_choose
-- Work in the record collection durable.kept stays as long as its parent task; the keys there start with its id.
-- Select the prunable outcomes that finished before before_us, in order of finish time. Skips the rows of batches
-- that are kept or had not finished by then, the tasks of workflow steps, and parents with dependents that are not yet
-- notified, are in the intake, or are being enqueued. Ids from `beyond` on are left to be dropped with their day's
-- partition. The intake's parents pass through an array so that they are hashed, however many the planner expects.
-- Returns: (id, shard, ended_us)
-- Parameters: from_us and until_us (the part of that time to read), before_us, beyond (an id), shards (empty for all),
--     pinned (the result of pins_take, run as an earlier statement), limit
SELECT id, shard, ended_us FROM outcome
WHERE ended_us >= :from_us::bigint AND ended_us < :until_us::bigint AND id < :beyond::bigint
    AND (cardinality(:shards::bigint[]) = 0 OR shard = ANY (:shards::bigint[]))
    AND shard NOT IN (
        SELECT shard.id FROM batch JOIN shard ON shard.batch = batch.id
        WHERE shard.batch <> 0 AND (batch.keep OR batch.unfinished OR batch.ended_us >= :before_us::bigint)
    )
    AND shard NOT IN (
        SELECT shard.id FROM batch JOIN shard ON shard.batch = batch.id WHERE shard.batch <> 0 AND EXISTS (
            SELECT 1 FROM record WHERE record.collection = 'durable.kept'::bytea
            AND record.key >= convert_to(lpad(shard.batch::text, 19, '0') || '/', 'UTF8')
            AND record.key < convert_to(lpad(shard.batch::text, 19, '0') || '0', 'UTF8')
        )
    )
    AND NOT EXISTS (SELECT 1 FROM release WHERE release.parent = outcome.id)
    AND NOT EXISTS (SELECT 1 FROM step WHERE step.task = outcome.id AND step.task <> 0)
    AND NOT EXISTS (
        SELECT 1 FROM record WHERE record.collection = 'durable.kept'::bytea
        AND record.key >= convert_to(lpad(outcome.id::text, 19, '0') || '/', 'UTF8')
        AND record.key < convert_to(lpad(outcome.id::text, 19, '0') || '0', 'UTF8')
    )
    AND pin_of(id) <> ALL (:pinned::integer[])
    AND id NOT IN (SELECT unnest(ARRAY(SELECT unnest(parents) FROM intake WHERE parents IS NOT NULL)))
ORDER BY ended_us, id LIMIT :limit::bigint;

-- name: delete_choose
-- Select these outcomes in order of finish time, except the tasks of workflow steps and the parents that prune_choose
-- skips.
-- Returns: (id, shard, ended_us)
-- Parameters: ids, pinned (the result of pins_take, run as an earlier statement)
SELECT id, shard, ended_us FROM outcome
WHERE id = ANY (:ids::bigint[])
    AND NOT EXISTS (SELECT 1 FROM release WHERE release.parent = outcome.id)
    AND NOT EXISTS (SELECT 1 FROM step WHERE step.task = outcome.id AND step.task <> 0)
    AND pin_of(id) <> ALL (:pinned::integer[])
    AND id NOT IN (SELECT unnest(ARRAY(SELECT unnest(parents) FROM intake WHERE parents IS NOT NULL)))
ORDER BY ended_us, id;

-- name: records_erase
-- Delete the records in some ranges of keys, which include both ends.
-- Parameters: collections, firsts, lasts, limit
DELETE FROM record USING (
    SELECT found.* FROM unnest(:collections::bytea[], :firsts::bytea[], :lasts::bytea[]) AS given (collection, first, last), LATERAL (
        SELECT collection, key FROM record
        WHERE record.collection = given.collection AND record.key >= given.first AND record.key <= given.last LIMIT :limit::bigint
    ) AS found LIMIT :limit::bigint
) AS old WHERE record.collection = ANY (ARRAY[old.collection]) AND record.key = old.key;

-- name: answers_erase
-- Delete the entries in the index of answers of these batches.
-- Parameters: ids, limit
DELETE FROM answer_entry WHERE (batch, task, handler) IN (
    SELECT batch, task, handler FROM answer_entry WHERE batch = ANY (:ids::bigint[]) LIMIT :limit::bigint
);

-- name: steps_erase
-- Delete the steps of those of these runs that have finished.
-- Parameters: ids, limit
DELETE FROM step USING (
    SELECT step.run, step.number, step.item FROM run JOIN step ON step.run = run.id
    WHERE run.id = ANY (:ids::bigint[]) AND run.state >= 6 LIMIT :limit::bigint
) AS old WHERE step.run = old.run AND step.number = old.number AND step.item = old.item;

-- name: runs_erase
-- Delete those of these runs that have finished.
-- Parameters: ids
DELETE FROM run WHERE id = ANY (:ids::bigint[]) AND state >= 6;

-- name: keys_erase
-- Delete an owner's idempotency keys in a range: all of them, or those of some work.
-- Parameters: owner, first, last, all_keys, ids, limit
DELETE FROM idempotency WHERE (tenant, key) IN (
    SELECT tenant, key FROM idempotency WHERE tenant = :owner::bytea AND key BETWEEN :first::bytea AND :last::bytea
    AND (:all_keys::boolean OR task = ANY (:ids::bigint[])) LIMIT :limit::bigint FOR UPDATE SKIP LOCKED
);

-- name: keys_of_work_erase
-- Delete the idempotency keys with which these tasks and runs were submitted. Only such keys have a digest.
-- Parameters: ids, limit
DELETE FROM idempotency WHERE (tenant, key) IN (
    SELECT tenant, key FROM idempotency WHERE task = ANY (:ids::bigint[]) AND digest <> ''
    LIMIT :limit::bigint FOR UPDATE SKIP LOCKED
);

-- name: fact_log_erase
-- Delete the log of all facts but the state's. A fact's present value stays, because the next version follows it.
-- Parameters: limit
DELETE FROM fact_log WHERE (component, digest, version) IN (
    SELECT component, digest, version FROM fact_log AS log WHERE component <> 'state'::bytea AND NOT EXISTS (
        SELECT 1 FROM fact WHERE fact.component = log.component AND fact.digest = log.digest AND fact.version = log.version
    ) LIMIT :limit::bigint
);

-- name: shards_erase
-- Delete a tenant's empty shards, except those that the scheduler holds in memory or an unfinished batch needs.
-- Parameters: tenant, held
DELETE FROM shard WHERE tenant = :tenant::text AND tasks = 0 AND id <> ALL (:held::bigint[])
AND NOT EXISTS (SELECT 1 FROM batch WHERE batch.id = shard.batch AND batch.unfinished);

-- name: runs_going
-- Mark the runs that finished before before_us for deletion. Lookups no longer return them.
-- Parameters: before_us, limit
UPDATE run SET going = true WHERE id IN (
    SELECT id FROM run WHERE state >= 6 AND NOT going AND ended_us < :before_us::bigint
    AND NOT EXISTS (
        SELECT 1 FROM record WHERE record.collection = 'durable.kept'::bytea
        AND record.key >= convert_to(lpad(run.id::text, 19, '0') || '/', 'UTF8')
        AND record.key < convert_to(lpad(run.id::text, 19, '0') || '0', 'UTF8')
    )
    ORDER BY ended_us, id LIMIT :limit::bigint
);

-- name: steps_forget
-- Delete the steps of runs that are marked for deletion.
-- Parameters: limit
DELETE FROM step USING (
    SELECT step.run, step.number, step.item FROM run JOIN step ON step.run = run.id WHERE run.going LIMIT :limit::bigint
) AS old WHERE step.run = old.run AND step.number = old.number AND step.item = old.item;

-- name: runs_forget
-- Delete the marked runs that have no steps left.
DELETE FROM run WHERE going AND NOT EXISTS (SELECT 1 FROM step WHERE step.run = run.id);

-- name: definitions_forget
-- Delete the definitions that no run uses, unless their workflow is published.
DELETE FROM definition WHERE NOT EXISTS (SELECT 1 FROM run WHERE run.version = definition.version)
    AND NOT EXISTS (
        SELECT 1 FROM fact WHERE fact.component = 'workflow'::bytea AND fact.digest = sha256(convert_to(definition.name, 'UTF8'))
    );

-- name: outcomes_remove
-- Delete the given outcomes.
-- Parameters: ids
DELETE FROM outcome WHERE id = ANY (:ids::bigint[])
    AND id >= (SELECT min(id) FROM unnest(:ids::bigint[]) AS given (id))
    AND id <= (SELECT max(id) FROM unnest(:ids::bigint[]) AS given (id));

-- name: days_published
-- Check whether a table with daily partitions, or one of these, is published for logical replication. Return false if a
-- publication of deletions has a row filter or a column list, because the server may then refuse every DELETE.
-- This avoids the view pg_publication_tables, which from PostgreSQL 16 on waits for locks on the application's tables.
-- PostgreSQL 13 and 14 lack prqual, prattrs and pg_publication_namespace, so these are named only as text.
WITH listed AS (
    SELECT pubdelete AND coalesce(to_jsonb(entry) ->> 'prqual', to_jsonb(entry) ->> 'prattrs') IS NOT NULL AS may_refuse
    FROM pg_publication_rel AS entry JOIN pg_publication ON pg_publication.oid = prpubid
    WHERE pg_partition_root(prrelid) = ANY (day_families()::regclass[])
)
SELECT NOT EXISTS (SELECT FROM listed WHERE may_refuse) AND (
    EXISTS (SELECT FROM listed) OR EXISTS (SELECT FROM pg_publication WHERE puballtables) OR EXISTS (
        SELECT FROM pg_depend JOIN pg_namespace ON pg_namespace.oid = refobjid
        WHERE classid = to_regclass('pg_publication_namespace') AND refclassid = 'pg_namespace'::regclass AND nspname = current_schema()
    )
);

-- name: days_kept
-- Select the days from first_day on in which finished, kept batches have more than `most` rows. Their partitions can be
-- neither dropped nor folded. A batch counts only if all its ranges of ids begin on its own day.
-- Parameters: first_day, most
SELECT ARRAY(
    SELECT id / day_start(1) FROM batch
    WHERE id >= day_start(:first_day::integer) AND keep AND state = 1 AND NOT unfinished
        AND (ranges -> 0 ->> 0)::bigint / day_start(1) = id / day_start(1)
        AND (ranges -> -1 ->> 0)::bigint / day_start(1) = id / day_start(1)
    GROUP BY 1 HAVING sum(rows) > :most::bigint
);

-- name: day_over
-- Check whether every task of a day finished before before_us, and no kept batch is known to have rows in it. A batch
-- that was created on an earlier day is found only by day_drop.
-- Parameters: day, before_us
SELECT NOT EXISTS (
    SELECT 1 FROM batch WHERE id >= day_start(:day::integer) AND id < day_start(:day::integer + 1)
    AND keep AND state = 1 AND (ranges -> 0 ->> 0)::bigint < day_start(:day::integer + 1)
) AND day_over(:day::integer, :before_us::bigint) AND NOT EXISTS (
    -- The rows of a kept batch may have got their ids on the day after the batch itself.
    SELECT 1 FROM record WHERE collection = 'durable.kept'::bytea
    AND key >= convert_to(lpad(day_start(greatest(:day::integer - 1, 0))::text, 19, '0'), 'UTF8')
    AND key < convert_to(lpad(day_start(:day::integer + 1)::text, 19, '0'), 'UTF8')
);

-- name: day_count
-- Count the next `limit` outcomes of an id range by shard.
-- Returns: (shard, tasks, last id)
-- Parameters: after, beyond, limit
WITH some_of_it AS MATERIALIZED (
    SELECT id, shard FROM outcome WHERE id > :after::bigint AND id < :beyond::bigint ORDER BY id LIMIT :limit::bigint
)
SELECT shard, count(*), max(id) FROM some_of_it GROUP BY shard;

-- name: day_drop
-- Drop the partitions of an expired day, unless any of its tasks must be kept. Returns NULL if a batch keeps some,
-- and false if the drop is not possible now for another reason.
-- Parameters: day, before_us, shards and counts (the day's tasks per shard)
SELECT CASE WHEN EXISTS (
    SELECT 1 FROM shard JOIN batch ON batch.id = shard.batch
    WHERE shard.id = ANY (:shards::bigint[]) AND (batch.keep OR batch.unfinished OR batch.ended_us >= :before_us::bigint)
) THEN NULL ELSE day_drop(:day::integer, :before_us::bigint, :shards::bigint[], :counts::bigint[]) END;

-- name: day_fold
-- Move a day's remaining rows, if there are few, to the default partitions. Returns false if that is not possible now.
-- Parameters: day, most
SELECT day_fold(:day::integer, :most::bigint);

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
DELETE FROM answer_entry WHERE (batch, task, handler) IN (
    SELECT found.* FROM emptied, LATERAL (
        SELECT batch, task, handler FROM answer_entry WHERE answer_entry.batch = emptied.id LIMIT :limit::bigint
    ) AS found LIMIT :limit::bigint
);

-- name: batches_forget
-- Delete the finished batches that were created before before_us, are not kept, and have no tasks left.
-- Parameters: before_us
DELETE FROM batch WHERE NOT unfinished AND NOT keep AND created_us < :before_us::bigint
AND NOT EXISTS (SELECT 1 FROM shard WHERE shard.batch = batch.id AND shard.batch <> 0 AND shard.tasks > 0)
AND NOT EXISTS (
    SELECT 1 FROM record WHERE record.collection = 'durable.kept'::bytea
    AND record.key >= convert_to(lpad(batch.id::text, 19, '0') || '/', 'UTF8')
    AND record.key < convert_to(lpad(batch.id::text, 19, '0') || '0', 'UTF8')
);

-- name: shards_forget_unused
-- Delete the empty shards that the scheduler does not hold in memory.
-- Parameters: held, limit
DELETE FROM shard WHERE id IN (
    SELECT id FROM shard WHERE tasks = 0 AND id <> ALL (:held::bigint[])
    AND NOT EXISTS (SELECT 1 FROM batch WHERE batch.id = shard.batch AND batch.unfinished) ORDER BY id LIMIT :limit::bigint
);

-- name: shards_forget_batches
-- Delete the empty shards of deleted batches, even if the scheduler holds them in memory.
DELETE FROM shard WHERE tasks = 0 AND batch <> 0 AND NOT EXISTS (SELECT 1 FROM batch WHERE batch.id = shard.batch);

-- name: keys_extend
-- Give the keys of tasks and runs that may be pruned within 7 days of their end the time that they have left.
-- Skips a key that an open transaction is reusing, as keys_forget does.
-- Parameters: before_us, now_us
UPDATE idempotency SET until_us = kept.until_us FROM (
    SELECT tenant, key, ended_us + 604800000000 AS until_us FROM idempotency JOIN (
        SELECT id, ended_us FROM outcome UNION ALL SELECT id, ended_us FROM run WHERE state >= 6 AND NOT going
    ) AS work ON work.id = task
    WHERE ended_us > :now_us::bigint - 604800000000 AND ended_us < :before_us::bigint
        AND digest <> '' AND until_us < ended_us + 604800000000
    FOR UPDATE OF idempotency SKIP LOCKED
) AS kept WHERE idempotency.tenant = kept.tenant AND idempotency.key = kept.key;

-- name: keys_forget
-- Delete expired idempotency keys. Skips a key that an open transaction is reusing, because that transaction may stay
-- open.
-- Parameters: now_us, limit
DELETE FROM idempotency WHERE (tenant, key) IN (
    SELECT tenant, key FROM idempotency WHERE until_us <= :now_us::bigint AND NOT work_keeps_key(task, digest, :now_us::bigint)
    ORDER BY until_us, tenant, key LIMIT :limit::bigint
    FOR UPDATE SKIP LOCKED
);

-- name: records_forget
-- Delete expired records.
-- Parameters: now_us, limit
DELETE FROM record WHERE (collection, key) IN (
    SELECT collection, key FROM record WHERE expires_us <> 0 AND expires_us <= :now_us::bigint
    ORDER BY expires_us LIMIT :limit::bigint
);

-- name: clock_of
-- Select the latest time that the ledger has recorded.
SELECT clock_us FROM owner WHERE one = 1;

-- name: id_high_of
-- Select the highest id that the ledger has issued.
SELECT id_high FROM owner;

-- name: fact_log_forget
-- Delete the fact log entries that are older than before_us.
-- Parameters: before_us, limit
DELETE FROM fact_log WHERE (component, digest, version) IN (
    SELECT component, digest, version FROM fact_log WHERE at_us < :before_us::bigint ORDER BY at_us LIMIT :limit::bigint
);

-- name: check_owner
-- Count missing owner rows; there must be exactly one.
SELECT 1 - count(*) FROM owner;

-- name: check_both
-- Count tasks that are both live and finished.
SELECT count(*) FROM live JOIN outcome ON outcome.id = live.id;

-- name: check_shards
-- Count tasks whose shard does not exist.
SELECT (SELECT count(*) FROM live WHERE NOT EXISTS (SELECT 1 FROM shard WHERE shard.id = live.shard))
    + (SELECT count(*) FROM outcome WHERE NOT EXISTS (SELECT 1 FROM shard WHERE shard.id = outcome.shard));

-- name: check_counts
-- Count shards whose task count is wrong.
WITH held AS (
    SELECT shard, sum(tasks) AS tasks FROM (
        SELECT shard, count(*) AS tasks FROM live GROUP BY shard
        UNION ALL
        SELECT shard, count(*) FROM outcome GROUP BY shard
    ) AS counted GROUP BY shard
)
SELECT count(*) FROM shard LEFT JOIN held ON held.shard = shard.id WHERE shard.tasks <> coalesce(held.tasks, 0);

-- name: check_arguments
-- Count live tasks without arguments.
SELECT count(*) FROM live WHERE NOT EXISTS (SELECT 1 FROM payload WHERE payload.id = live.id);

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
SELECT count(*) FROM release WHERE NOT EXISTS (SELECT 1 FROM outcome WHERE outcome.id = parent);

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
) AS highest WHERE id > (SELECT id_high FROM owner);

-- name: check_order_entries
-- Count live tasks with an order key that have no entry at their position, and entries that belong to no such task.
-- Element 30 of a body is its `Turn`. A negative id is that of a finished task which keeps the turn.
-- The server's JSON operators refuse an escaped NUL anywhere in a body.
WITH entry AS (
    SELECT encode(value, 'escape')::bigint AS id, split_part(encode(key, 'escape'), '/', 2) AS place
    FROM record WHERE collection = 'order.queues'::bytea
), ordered AS (
    SELECT id, replace(body::text, 'u0000', 'u0001')::json -> 30 ->> 1 AS place FROM live
)
SELECT (SELECT count(*) FROM (SELECT * FROM ordered WHERE place IS NOT NULL EXCEPT SELECT * FROM entry) AS missing)
    + (SELECT count(*) FROM (SELECT * FROM entry WHERE id > 0 EXCEPT SELECT * FROM ordered) AS surplus);

-- name: check_order_turns
-- Count tasks that no longer wait although they are not first in their queue, and first tasks that wait although no
-- leader will look at their queue again. Of a finished task that keeps the turn, the leader needs a fact.
WITH entry AS (
    SELECT encode(value, 'escape')::bigint AS id, split_part(encode(key, 'escape'), '/', 1) AS queue,
        row_number() OVER (PARTITION BY split_part(encode(key, 'escape'), '/', 1) ORDER BY key) = 1 AS is_first
    FROM record WHERE collection = 'order.queues'::bytea
), changed AS (
    SELECT json_array_elements_text(value) AS queue FROM fact WHERE component = 'order'::bytea AND key = 'changed'::bytea
)
SELECT count(*) FROM entry LEFT JOIN live USING (id) WHERE CASE
    WHEN entry.id < 0 THEN NOT EXISTS (SELECT 1 FROM fact WHERE component = 'order.kept'::bytea AND fact.key = (-entry.id)::text::bytea)
    WHEN body IS NULL THEN false
    WHEN replace(body::text, 'u0000', 'u0001')::json -> 30 ->> 2 = 'true'
        THEN state NOT IN (1, 5) OR (is_first AND queue NOT IN (SELECT queue FROM changed))
    ELSE NOT is_first
END;

-- name: check_batches
-- Count batches whose counts of finished rows are wrong. Skips finished batches that are not kept: their rows may be
-- pruned.
WITH counted AS (
    SELECT shard.batch, outcome.state::integer AS state, count(*)::bigint AS rows
    FROM outcome JOIN shard ON shard.id = outcome.shard WHERE shard.batch <> 0 GROUP BY shard.batch, outcome.state
), said AS (
    SELECT batch.id AS batch, ended.key::integer AS state, ended.value::bigint AS rows
    FROM batch, json_each_text(batch.ended) AS ended WHERE ended.value::bigint <> 0
), judged AS (
    SELECT id FROM batch WHERE keep OR unfinished
)
SELECT count(*) FROM judged WHERE EXISTS (
    SELECT state, rows FROM counted WHERE counted.batch = judged.id EXCEPT SELECT state, rows FROM said WHERE said.batch = judged.id
) OR EXISTS (
    SELECT state, rows FROM said WHERE said.batch = judged.id EXCEPT SELECT state, rows FROM counted WHERE counted.batch = judged.id
);
