-- The number keeps release 0.16.0 from misreading stored work. Each statement can run again without harm.
-- A task's body is an array (kernel/tasks/task.py). These positions are used here: 0 accepted_us, 6 flags, 16 step, 22 spend,
-- 26 durable, 27 lineage and 29 delay_us. Within 26: 7 budget, 8 parent and 14 passed.

-- The ledger's sessions prefer nested loops and indexes, which would be quadratic here.
SET LOCAL enable_hashjoin = on;
SET LOCAL enable_seqscan = on;

-- These functions and the tables below are dropped again. Being unlogged, the tables are not replicated.
-- The JSON operators refuse a document that has an escaped NUL anywhere, so each is masked while the document is taken apart.
CREATE FUNCTION masked(document json) RETURNS json LANGUAGE sql AS $$
    SELECT replace(document::text, E'\\u0000', E'\\u0020masked-nul-5f0c1d7e')::json
$$;

CREATE FUNCTION with_fields(document json, changes json) RETURNS json LANGUAGE sql AS $$
    SELECT replace(
        json_object_agg(key, coalesce(changed.value, stored.value))::text, E'\\u0020masked-nul-5f0c1d7e', E'\\u0000'
    )::json
    FROM json_each(masked(document)) AS stored FULL JOIN json_each(masked(changes)) AS changed USING (key)
$$;

-- The bodies of the earliest releases end after position 21, so the missing fields before this one get their defaults.
CREATE FUNCTION with_item(body json, changed integer, item json) RETURNS json LANGUAGE sql AS $$
    SELECT json_agg(
        CASE WHEN place = changed THEN item ELSE coalesce(value, '[null,"",0,null,null,null,""]'::json -> (place - 22)) END
        ORDER BY place
    )
    FROM generate_series(0, greatest(changed, json_array_length(body) - 1)) AS place
    LEFT JOIN json_array_elements(body) WITH ORDINALITY AS stored (value, number) ON number = place + 1
$$;

CREATE FUNCTION with_flag(body json, flag bigint) RETURNS json LANGUAGE sql AS $$
    SELECT with_item(body, 6, to_json((masked(body) ->> 6)::bigint | flag))
$$;

-- The name of an account (kernel/ids.py).
CREATE FUNCTION name_of(kind text, id bigint) RETURNS text LANGUAGE sql AS $$
    SELECT kind || '_' || string_agg(substr('0123456789abcdefghjkmnpqrstvwxyz', (id >> bits & 31)::integer + 1, 1), '' ORDER BY bits DESC)
    FROM generate_series(0, 60, 5) AS bits
$$;

-- Convert the `Spend` with which some MessagePack begins to JSON. Return NULL if it begins with nil instead.
CREATE FUNCTION unpacked(data bytea) RETURNS json LANGUAGE plpgsql AS $$
DECLARE
    amounts bigint[];
    at integer := 1;
    head integer;
    size integer;
BEGIN
    IF get_byte(data, 0) >> 4 <> 9 THEN
        RETURN NULL;
    END IF;
    FOR place IN 1..get_byte(data, 0) & 15 LOOP
        head := get_byte(data, at);
        size := CASE
            WHEN head BETWEEN 204 AND 207 THEN 1 << (head - 204)  -- a number
            WHEN head BETWEEN 160 AND 191 THEN head - 160  -- a short text
            WHEN head = 217 THEN get_byte(data, at + 1) + 1  -- a longer one
            ELSE 0
        END;
        amounts := amounts || CASE
            WHEN head < 128 THEN head
            WHEN head BETWEEN 204 AND 207 THEN ('x' || lpad(encode(substr(data, at + 2, size), 'hex'), 16, '0'))::bit(64)::bigint
            ELSE 0
        END;
        at := at + 1 + size;
    END LOOP;
    RETURN to_json(amounts);
END
$$;

-- 1. Accounts (kernel/costs/accounts.py), for the work that releases up to 0.4.0 began.
--
-- Those releases kept a cap in the task's own record, and added a child's usage to its parent's record when the child ended.
-- What they added stays there. The rest is charged to the accounts. Migrations 13 and 24 have listed the tasks in the facts
-- `upgrade` and `leftovers`, which are gone if a scheduler of an earlier release has already converted them.
CREATE UNLOGGED TABLE listed AS
SELECT 'function' AS list, item::text::bigint AS id, NULL::json AS spend
FROM fact, json_array_elements(value) AS item WHERE component = 'accounts' AND key = 'upgrade'
UNION ALL
SELECT 'capped', item::text::bigint, NULL
FROM fact, json_array_elements(masked(value) -> 'capped') AS item WHERE component = 'accounts' AND key = 'leftovers'
UNION ALL
SELECT 'notices', (item ->> 'number')::bigint, item -> 'spend'
FROM fact, json_array_elements(masked(value) -> 'notices') AS item WHERE component = 'accounts' AND key = 'leftovers';

-- The task or run that each cycle of a goal waits for.
CREATE UNLOGGED TABLE goal_cycle AS
SELECT goal, goal || '.' || coalesce(plan #>> '{cycle,number}', '0') AS name,
    coalesce((plan ->> 'task')::bigint, 0) AS task, coalesce((plan ->> 'run')::bigint, 0) AS run
FROM fact, convert_from(key, 'UTF8') AS goal, masked(value) AS plan WHERE component = 'plan' AND value IS NOT NULL;

-- The work that needs a lineage. A child is what a durable function has started, and `passed` is the part of its usage that
-- its parent's record includes.
CREATE UNLOGGED TABLE work AS
WITH task AS (
    SELECT id, shard, masked(body) AS body, true AS is_unfinished FROM live WHERE id = ANY (ARRAY(
        SELECT id FROM listed WHERE list = 'function'
        UNION
        SELECT id FROM live WHERE id = ANY (ARRAY(SELECT task FROM goal_cycle)) AND masked(body) ->> 27 IS NULL
        UNION
        SELECT id FROM live
        WHERE EXISTS (SELECT FROM goal_cycle WHERE run <> 0) AND shard IN (SELECT id FROM shard WHERE batch = 0)
            AND (masked(body) #>> '{16,0}')::bigint IN (SELECT run FROM goal_cycle) AND masked(body) ->> 27 IS NULL
    ))
    UNION ALL
    SELECT id, shard, masked(body), false FROM outcome WHERE id = ANY (ARRAY(SELECT id FROM listed WHERE list = 'function'))
)
SELECT task.id, name_of('task', task.id) AS name,
    coalesce(nullif(batch, 0), (body #>> '{16,0}')::bigint, (body #>> '{26,8}')::bigint) AS parent,
    (body #>> '{26,8}' <> '0') IS TRUE AS is_child, body #>> '{26,7}' IS NOT NULL AS is_capped, is_unfinished, batch <> 0 AS is_row,
    (body ->> 22)::json AS spend, (body #>> '{26,14}')::json AS passed
FROM task JOIN shard ON shard.id = task.shard;

-- A client may have put anything into the metadata of its batch.
INSERT INTO work
SELECT id, name_of('batch', id), parent::bigint, parent IS NOT NULL, true, true, false
FROM batch, substring(masked(meta) #>> '{parent_step,task}', '^\d{1,19}$') AS parent
WHERE unfinished AND masked(meta) ->> 'started_by' IS NULL AND EXISTS (SELECT FROM listed WHERE list = 'function');

INSERT INTO work
SELECT id, name_of('run', id), NULL, false, false, true, false FROM run
WHERE id = ANY (ARRAY(SELECT run FROM goal_cycle UNION SELECT parent FROM work));

ANALYZE listed, goal_cycle, work;

-- The children of work that has ended are being cancelled, and need no lineage.
CREATE UNLOGGED TABLE lineage AS
WITH RECURSIVE tree (id, above, accounts) AS (
    SELECT id, array_remove(ARRAY[goal, goal_cycle.name], NULL), array_remove(ARRAY[goal], NULL)
    FROM work LEFT JOIN goal_cycle ON id IN (task, run)
    WHERE NOT EXISTS (SELECT FROM work AS starter WHERE starter.id = work.parent AND starter.is_unfinished)
    UNION ALL
    SELECT child.id, above || work.name, CASE WHEN work.is_capped THEN accounts || work.name ELSE accounts END
    FROM tree JOIN work USING (id) JOIN work AS child ON child.parent = tree.id WHERE work.is_unfinished
)
SELECT * FROM tree JOIN work USING (id);

-- Each amount of usage that an account has yet to be charged with. `place` is its position in a `Spend`.
CREATE UNLOGGED TABLE charge AS
WITH payer (accounts, sign, spend) AS (
    -- Work that is no child has been counted by its batch or run, but not by its goal.
    SELECT ARRAY(SELECT account FROM unnest(above) AS account WHERE is_child OR account ^@ 'goal_'), part.*
    FROM lineage, LATERAL (VALUES (1, spend), (-1, passed)) AS part WHERE NOT is_row
    UNION ALL
    SELECT above, 1, masked(convert_from(value, 'UTF8')::json) -> 4
    FROM lineage JOIN record
        ON collection = 'usage.batches' AND key > (id || chr(31))::bytea AND key < (id || chr(32))::bytea
    WHERE is_child
    UNION ALL
    -- In a step, the part of a batch's usage that its parent has counted follows the batch's id.
    SELECT above, -1, unpacked(substr(value, nullif(position('\xcf'::bytea || int8send(id) IN value), 0) + 9))
    FROM lineage JOIN batch USING (id)
    JOIN record ON collection = 'durable.steps' AND record.key = convert_to(masked(meta) #>> '{parent_step,step}', 'UTF8')
    UNION ALL
    SELECT above || name_of('task', id), 1, listed.spend
    FROM listed LEFT JOIN (SELECT id, above FROM lineage WHERE is_unfinished) AS unfinished USING (id) WHERE list = 'notices'
    UNION ALL
    -- Usage that reached a task after it had ended.
    SELECT ARRAY[name_of('task', convert_from(substr(key, 1, 19), 'UTF8')::bigint)], 1, unpacked(substr(value, 2))
    FROM record WHERE collection = 'durable.late'
)
SELECT account, place, sum(sign * (spend ->> place)::bigint) AS amount
-- The other positions say how one answer ended.
FROM payer, unnest(accounts) AS account, unnest(ARRAY[0, 1, 2, 3, 4, 5, 8, 9, 10, 11, 12]) AS place
GROUP BY account, place HAVING sum(sign * (spend ->> place)::bigint) <> 0;

INSERT INTO record (collection, key, expires_us, value)
SELECT 'accounts', (account || '/0.0.0')::bytea, 0,
    json_agg(CASE WHEN place <> 7 THEN coalesce(amount, 0) END ORDER BY place)::text::bytea
FROM (SELECT DISTINCT account FROM charge WHERE NOT account ^@ 'goal_') AS charged
CROSS JOIN generate_series(0, 12) AS place LEFT JOIN charge USING (account, place)
GROUP BY account;

-- A goal's usage is in its progress, and that of its cycle in its plan.
WITH part AS (
    SELECT 'progress'::bytea AS component, convert_to(goal, 'UTF8') AS key, goal AS account FROM goal_cycle
    UNION ALL
    SELECT 'plan', convert_to(goal, 'UTF8'), name FROM goal_cycle
), total AS (
    SELECT account, sum(amount * (place = 3)::integer) AS tokens, sum(amount * (place = 4)::integer) AS nanocost,
        sum(amount * (place = 5)::integer) AS unpriced, sum(amount * (place = 11)::integer) AS estimated
    FROM charge GROUP BY account
)
INSERT INTO fact (component, key, value, version, changed_us)
SELECT component, key, CASE WHEN component = 'plan' THEN with_fields(value, json_build_object('cycle', charged)) ELSE charged END,
    coalesce(version, 0) + 1, (SELECT clock_us FROM owner)
FROM part JOIN total USING (account) LEFT JOIN fact USING (component, key),
    coalesce(CASE WHEN component = 'plan' THEN masked(value) -> 'cycle' ELSE masked(value) END, '{}') AS usage,
    with_fields(usage, json_build_object(
        'tokens', coalesce((usage ->> 'tokens')::bigint, 0) + tokens,
        'cost', round(coalesce((usage ->> 'cost')::numeric, 0) + nanocost * 1e-9, 9),
        'unpriced', coalesce((usage ->> 'unpriced')::bigint, 0) + unpriced,
        'estimated', coalesce((usage ->> 'estimated')::bigint, 0) + estimated
    )) AS charged
ON CONFLICT (component, digest) DO UPDATE SET value = excluded.value, version = excluded.version, changed_us = excluded.changed_us;

-- Each cap moves to its task's account, with a copy of the task's own usage.
INSERT INTO record (collection, key, expires_us, value)
SELECT 'accounts', (name_of('task', id) || suffix)::bytea, 0, convert_to(value, 'UTF8')
FROM (SELECT id, masked(body) AS body FROM live UNION ALL SELECT id, masked(body) FROM outcome) AS task, LATERAL (VALUES
    ('/terms', json_build_object('max_cost', (body #>> '{26,7,0}')::numeric * 1e-9)::text), ('/own', coalesce(body ->> 22, '[]'))
) AS part (suffix, value)
WHERE id = ANY (ARRAY(SELECT id FROM listed WHERE list = 'capped'))
ON CONFLICT (collection, key) DO UPDATE SET value = excluded.value;

-- Release 0.16.0 did that too, but left the task without the flag CAPPED. One that has succeeded cannot be replayed.
UPDATE live SET body = with_flag(body, 4096) WHERE json_typeof(masked(body) #> '{26,7}') = 'array';

WITH capped AS (DELETE FROM outcome WHERE state <> 6 AND json_typeof(masked(body) #> '{26,7}') = 'array' RETURNING *)
INSERT INTO outcome (id, fence, shard, ended_us, key, expires_us, state, codec, failure, body, result)
SELECT id, fence, shard, ended_us, key, expires_us, state, codec, failure, with_flag(body, 4096), result FROM capped;

UPDATE live SET body = with_item(body, 27, json_build_array(above, accounts))
FROM lineage WHERE lineage.id = live.id AND above <> '{}' AND NOT is_row;

UPDATE batch SET meta = with_fields(meta, json_build_object('started_by', json_build_array(above, accounts)))
FROM lineage WHERE lineage.id = batch.id AND above <> '{}';

-- Work that is above a child has started other work. The account of such a batch has a copy of its caps.
CREATE UNLOGGED TABLE starter AS SELECT id, name FROM work WHERE name IN (SELECT unnest(above) FROM lineage WHERE is_child);

UPDATE live SET body = with_flag(body, 8192) WHERE id = ANY (ARRAY(SELECT id FROM starter));

UPDATE batch SET meta = with_fields(meta, '{"started_work":true}') WHERE id = ANY (ARRAY(SELECT id FROM starter));

INSERT INTO record (collection, key, expires_us, value)
SELECT 'accounts'::bytea, (name || '/terms')::bytea, 0, json_build_object(
    'max_cost', masked(meta) #> '{definition,max_cost}', 'token_budget', masked(meta) #> '{definition,token_budget}'
)::text::bytea
FROM starter JOIN batch USING (id)
UNION ALL
SELECT 'accounts', (name || '/terms')::bytea, 0, convert_to(with_fields(terms, json_build_object(
    'lineage', json_build_array(above, accounts),
    'started_work', (masked(terms) ->> 'started_work' = 'true') IS TRUE OR id IN (SELECT id FROM starter)
))::text, 'UTF8')
FROM lineage LEFT JOIN record ON collection = 'accounts' AND key = (name || '/terms')::bytea,
    CAST(coalesce(convert_from(value, 'UTF8'), '{}') AS json) AS terms
WHERE name ^@ 'run_' AND masked(terms) ->> 'lineage' IS NULL
ON CONFLICT (collection, key) DO UPDATE SET value = excluded.value;

DELETE FROM fact WHERE component = 'accounts' AND key IN ('upgrade', 'leftovers');
DELETE FROM record WHERE collection = 'durable.late';
DROP TABLE listed, goal_cycle, work, lineage, charge, starter;

-- 2. Values that earlier releases did not store, and that later ones worked out whenever they read them.

-- Releases up to 0.7.0 did not store the delay of a task that has yet to start, and so lacks the flag STARTED.
UPDATE live SET body = with_item(body, 29, to_json(due_us - (masked(body) ->> 0)::bigint))
WHERE due_us IS NOT NULL AND coalesce(masked(body) ->> 29, '0') = '0' AND (masked(body) ->> 6)::bigint & 2 = 0
    AND due_us > (masked(body) ->> 0)::bigint;

-- Releases up to 0.13.0 did not store the latest time that a trigger has fired for.
WITH stored AS MATERIALIZED (
    SELECT component, key, masked(value) AS value FROM fact WHERE component IN ('trigger_standing', 'trigger_history')
), fired (name, at_us) AS (
    SELECT key, (value ->> 'last_us')::bigint FROM stored
    UNION ALL
    SELECT key, (entry ->> 0)::bigint
    FROM stored, json_array_elements(CASE WHEN component = 'trigger_history' THEN value ELSE value -> 'history' END) AS entry
    WHERE entry ->> 2 <> ''
)
UPDATE fact SET value = with_fields(value, json_build_object('latest_us', latest.at_us)), version = version + 1,
    changed_us = (SELECT clock_us FROM owner)
FROM (SELECT name, max(at_us) AS at_us FROM fired GROUP BY name) AS latest
WHERE component = 'trigger_standing' AND key = name AND value IS NOT NULL
    AND latest.at_us > coalesce((masked(value) ->> 'latest_us')::bigint, 0);

-- Releases up to 0.15.0 had the step of an open wait only in its key, TENANT 0x1f TASK/STAGE/STEP, and ended its value with the
-- cursor.
UPDATE record SET value = substr(value, 1, length(value) - 1) || convert_to(
    ',"step":' || to_json(substring(convert_from(key, 'UTF8'), '\x1f\d+/\d+/(.*)'))::text || '}', 'UTF8'
)
WHERE collection = 'durable.waits' AND substr(value, length(value) - 11) = '"cursor":""}';

-- Release 0.3.0 recorded an output file without its batch. Every later release has treated such a record as missing.
DELETE FROM record WHERE collection = 'written_files' AND value = '1' AND position('/' IN key) = 0;

-- 3. What this release no longer uses.

-- Steps no longer run after a cancellation. What was recorded about one that didn't stays in `durable.unfinished`; this
-- was only an index of the last week's records.
DELETE FROM record WHERE collection = 'durable.unfinished.recent';
DELETE FROM fact WHERE component IN ('clean_ups', 'nothing_to_undo');

-- 4. What lets an erasure read only the work that it deletes (kernel/erasure/descendants.py).

-- An erasure also works without this index, so a role that doesn't own the table skips it.
DO $$
BEGIN
    CREATE INDEX IF NOT EXISTS idempotency_by_work ON idempotency (task) WHERE digest <> '';
EXCEPTION
    WHEN insufficient_privilege THEN RAISE WARNING 'the index of idempotency keys by work was not created: %', SQLERRM;
END
$$;

WITH task AS MATERIALIZED (
    SELECT id, masked(body) #> '{27,0}' AS above, (masked(body) #>> '{26,8}')::bigint AS parent
    FROM (SELECT id, shard, body FROM live UNION ALL SELECT id, shard, body FROM outcome) AS stored
    WHERE shard IN (SELECT id FROM shard WHERE batch = 0)
), lineage (name, above) AS (
    -- The children of steps that releases up to 0.4.0 began have no lineage.
    SELECT name_of('task', id), coalesce(above, json_build_array(name_of('task', parent))) FROM task
    WHERE above IS NOT NULL OR parent > 0
    UNION ALL
    SELECT name_of('batch', id), masked(meta) #> '{started_by,0}' FROM batch
    UNION ALL
    SELECT split_part(convert_from(key, 'UTF8'), '/', 1), masked(convert_from(value, 'UTF8')::json) #> '{lineage,0}' FROM record
    WHERE collection = 'accounts' AND key LIKE 'run%/terms'
)
INSERT INTO record (collection, key, expires_us, value)
SELECT 'descendants', convert_to(ancestor || '/' || name, 'UTF8'), 0, ''
FROM lineage, json_array_elements_text(CASE WHEN json_typeof(above) = 'array' THEN above END) AS ancestor WHERE ancestor ^@ 'task_'
ON CONFLICT DO NOTHING;

-- Only a callback's message names the work that it reports. The tasks above that work get a link too.
WITH callback (subject, name) AS MATERIALIZED (
    SELECT substring(encode(data, 'escape'), '"data\\+":\{\\+"id\\+":\\+"([a-z]+_[0-9a-z]+)'), name_of('task', id)
    FROM (SELECT id, shard FROM live UNION ALL SELECT id, shard FROM outcome) AS task JOIN payload USING (id)
    WHERE shard IN (SELECT id FROM shard WHERE handler = 'wsaios.callback')
), link (ancestor, descendant) AS MATERIALIZED (
    SELECT split_part(convert_from(key, 'UTF8'), '/', 1), split_part(convert_from(key, 'UTF8'), '/', 2) FROM record
    WHERE collection = 'descendants'
)
INSERT INTO record (collection, key, expires_us, value)
SELECT 'descendants', convert_to(ancestor || '/' || name, 'UTF8'), 0, '' FROM (
    SELECT subject AS ancestor, name FROM callback WHERE subject IS NOT NULL
    UNION ALL
    SELECT ancestor, name FROM callback JOIN link ON descendant = subject
) AS added
ON CONFLICT DO NOTHING;

DROP FUNCTION masked, with_fields, with_item, with_flag, name_of, unpacked;
