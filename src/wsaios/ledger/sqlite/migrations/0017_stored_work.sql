-- No table changes. The number keeps release 0.15.0 from misreading stored work, such as undo steps and the new fields of
-- steps and triggers. Most statements convert what only releases up to 0.4.0 wrote.

-- Release 0.2.0 stored the ids of an upload in records, 1,000 under each key BATCH/ROWS_BEFORE. Each row becomes a stored row
-- with its id as a column (definitions/rendering.py). Task ids count up in their last 12 bits, and then in their time.
WITH RECURSIVE upload AS (
    SELECT batch.id, batch.ranges, batch.meta -> 'id_column' AS id_column
    FROM record JOIN batch ON batch.id = CAST(record.key AS INTEGER) WHERE record.collection = 'input_ids.rows'
), upload_row (batch, id_column, place, task, remaining) AS (
    SELECT upload.id, id_column, sum(part.value ->> 1) OVER (PARTITION BY upload.id ORDER BY part.key) - (part.value ->> 1),
        part.value ->> 0, part.value ->> 1
    FROM upload, json_each(upload.ranges) AS part
    UNION ALL
    SELECT batch, id_column, place + 1, task + iif(task & 4095 = 4095, (1 << 22) - 4095, 1), remaining - 1
    FROM upload_row WHERE remaining > 1
), input_id AS MATERIALIZED (
    SELECT CAST(record.key AS INTEGER) AS batch, substr(record.key, instr(record.key, '/') + 1) + item.key AS place,
        json_quote(item.value) AS cell
    FROM record, json_each(CAST(record.value AS TEXT)) AS item WHERE record.collection = 'input_ids'
), id_field AS MATERIALIZED (
    SELECT task, id_column || ':' || coalesce(cell, 'null') AS field FROM upload_row LEFT JOIN input_id USING (batch, place)
)
UPDATE payload SET codec = 2, data = CAST(CASE
    -- A row in a later stage has only the previous result, in a list.
    WHEN substr(data, 1, 1) = x'5b' THEN '{' || field || ',"$arguments":[{},{}]}' || char(30) || substr(data, 2, length(data) - 2)
    ELSE substr(data, 1, length(data) - 1) || iif(length(data) > 2, ',', '') || field || ',"$arguments":[{},' || data || ']}'
END AS BLOB)
FROM id_field WHERE payload.id = id_field.task AND payload.codec = 0;

UPDATE batch SET meta = json_set(meta, '$.definition.id_column', meta ->> 'id_column')
WHERE id IN (SELECT CAST(key AS INTEGER) FROM record WHERE collection = 'input_ids.rows');

DELETE FROM record WHERE collection IN ('input_ids', 'input_ids.rows');

-- A goal's progress got the tokens and the cost of a cycle only when that had ended.
INSERT INTO fact (component, key, value, version, changed_us)
SELECT 'progress', plan.key, json_set(
    coalesce(progress.value, '{}'),
    '$.tokens', coalesce(progress.value ->> 'tokens', 0) + coalesce(plan.value ->> '$.cycle.tokens', 0),
    '$.cost', round(coalesce(progress.value ->> 'cost', 0) + coalesce(plan.value ->> '$.cycle.cost', 0), 9)
), coalesce(progress.version, 0) + 1, (SELECT clock_us FROM owner)
FROM fact AS plan LEFT JOIN fact AS progress ON progress.component = 'progress' AND progress.key = plan.key
WHERE plan.component = 'plan' AND plan.value IS NOT NULL AND plan.value ->> 'accounted' IS NOT TRUE
ON CONFLICT (component, key) DO UPDATE SET value = excluded.value, version = excluded.version, changed_us = excluded.changed_us;

-- The caps in tasks' own records and the usage in notices, which the next leader moves to accounts together with the late
-- usage (scheduler/core/accounts/upgrade.py). A task that has succeeded needs no cap, since it cannot be replayed.
WITH capped AS (
    SELECT id FROM live WHERE json_type(body, '$[26][7]') = 'array'
    UNION ALL
    SELECT id FROM outcome WHERE state <> 6 AND json_type(body, '$[26][7]') = 'array'
), notice AS (
    SELECT value FROM fact WHERE component = 'durable' AND value ->> 'spend' IS NOT NULL
)
INSERT INTO fact (component, key, value, version, changed_us)
SELECT 'accounts', 'leftovers', json_object(
    'capped', json((SELECT json_group_array(id) FROM capped)), 'notices', json((SELECT json_group_array(json(value)) FROM notice))
), 1, (SELECT clock_us FROM owner)
WHERE EXISTS (SELECT 1 FROM capped) OR EXISTS (SELECT 1 FROM notice)
    OR EXISTS (SELECT 1 FROM record WHERE collection = 'durable.late');

DELETE FROM fact WHERE component = 'durable' AND value ->> 'kind' IN ('usage', 'budget');

-- The unfinished clean-up tasks, which the next leader fails and counts in its log (scheduler/core/durable/old_clean_up_tasks.py).
INSERT INTO fact (component, key, value, version, changed_us)
SELECT 'clean_ups', 'upgrade', ids, 1, (SELECT clock_us FROM owner) FROM (
    SELECT json_group_array(id) AS ids FROM live WHERE json_type(body, '$[26][17]') = 'array'
) WHERE ids <> '[]';

-- No link leads from a task to the answers that it has cached so far, so an erasure names them until they have expired.
INSERT INTO record (collection, key, expires_us, value)
SELECT 'owners.missing', 'model_cache', max(expires_us), x'' FROM record WHERE collection = 'model_cache' HAVING count(*) > 0
ON CONFLICT DO NOTHING;

-- The failed, expired and lost tasks that are steps (`Body.is_step`), which the overview counts apart.
CREATE INDEX IF NOT EXISTS outcome_step ON outcome (shard)
WHERE state IN (7, 9, 10) AND (body ->> '$[16]' IS NOT NULL OR body ->> '$[26][8]' > 0);

-- Counts and lists of the tasks that did not succeed. A task that succeeds costs no entry here.
CREATE INDEX IF NOT EXISTS outcome_by_state ON outcome (state, shard) WHERE state <> 6;
