-- No table changes. The number keeps release 0.15.0 from misreading stored work, such as undo steps and the new fields of
-- steps and triggers. The statements convert what only releases up to 0.4.0 wrote. They replace each escaped NUL before they
-- read a document, because the JSON operators refuse one that has it anywhere.
-- The tables' owner can run this file again later, so each statement that adds a fact checks that the migration is new.

-- Release 0.2.0 stored the ids of an upload in records, 1,000 under each key BATCH/ROWS_BEFORE. Each row becomes a stored row
-- with its id as a column (definitions/rendering.py). Task ids count up in their last 12 bits, and then in their time.
WITH RECURSIVE upload AS (
    UPDATE batch SET meta = (
        SELECT stored || jsonb_build_object(
            'definition', coalesce(stored -> 'definition', '{}') || jsonb_build_object('id_column', stored -> 'id_column')
        ) FROM CAST(replace(meta::text, E'\\u0000', E'\\u0020') AS jsonb) AS stored
    )::json
    WHERE id = ANY (ARRAY(SELECT convert_from(key, 'UTF8')::bigint FROM record WHERE collection = 'input_ids.rows'))
    RETURNING id, ranges, (meta -> 'id_column')::text AS id_column
), upload_row (batch, id_column, place, task, remaining) AS (
    SELECT upload.id, id_column,
        sum((part ->> 1)::integer) OVER (PARTITION BY upload.id ORDER BY number) - (part ->> 1)::bigint,
        (part ->> 0)::bigint, (part ->> 1)::bigint
    FROM upload, json_array_elements(upload.ranges) WITH ORDINALITY AS parts (part, number)
    UNION ALL
    SELECT batch, id_column, place + 1, task + CASE WHEN task & 4095 = 4095 THEN (1 << 22) - 4095 ELSE 1 END, remaining - 1
    FROM upload_row WHERE remaining > 1
), page AS MATERIALIZED (
    SELECT string_to_array(convert_from(key, 'UTF8'), '/')::bigint[] AS start, convert_from(value, 'UTF8')::json AS cells
    FROM record WHERE collection = 'input_ids'
), input_id AS (
    SELECT start[1] AS batch, start[2] + number - 1 AS place, cell::text
    FROM page, json_array_elements(cells) WITH ORDINALITY AS items (cell, number)
), id_field AS MATERIALIZED (
    -- The ledger's sessions prefer nested loops, which would be quadratic here. A full join cannot be one.
    SELECT task, convert_to(id_column || ':' || coalesce(cell, 'null'), 'UTF8') AS field
    FROM upload_row FULL JOIN input_id USING (batch, place)
)
UPDATE payload SET codec = 2, data = CASE
    -- A row in a later stage has only the previous result, in a list.
    WHEN substr(data, 1, 1) = '[' THEN '{' || field || ',"$arguments":[{},{}]}' || '\x1e'::bytea || substr(data, 2, length(data) - 2)
    ELSE substr(data, 1, length(data) - 1) || CASE WHEN length(data) > 2 THEN ','::bytea ELSE '' END
        || field || ',"$arguments":[{},' || data || ']}'
END
FROM id_field WHERE payload.id = id_field.task AND payload.codec = 0;

DELETE FROM record WHERE collection IN ('input_ids', 'input_ids.rows');

-- A goal's progress got the tokens and the cost of a cycle only when that had ended.
WITH goal_fact AS MATERIALIZED (
    SELECT component, key, version, replace(value::text, E'\\u0000', E'\\u0020')::jsonb AS value
    FROM fact WHERE component IN ('plan', 'progress') AND value IS NOT NULL
)
INSERT INTO fact (component, key, value, version, changed_us)
SELECT 'progress', plan.key, (coalesce(progress.value, '{}') || jsonb_build_object(
    'tokens', coalesce((progress.value ->> 'tokens')::bigint, 0) + coalesce((plan.value #>> '{cycle,tokens}')::bigint, 0),
    'cost', round(coalesce((progress.value ->> 'cost')::numeric, 0) + coalesce((plan.value #>> '{cycle,cost}')::numeric, 0), 9)
))::json, coalesce(progress.version, 0) + 1, (SELECT clock_us FROM owner)
FROM goal_fact AS plan LEFT JOIN goal_fact AS progress ON progress.component = 'progress' AND progress.key = plan.key
WHERE plan.component = 'plan' AND plan.value -> 'accounted' IS DISTINCT FROM 'true'
    AND NOT EXISTS (SELECT FROM migration WHERE version = 24)
ON CONFLICT (component, digest) DO UPDATE SET value = excluded.value, version = excluded.version, changed_us = excluded.changed_us;

-- The caps in tasks' own records and the usage in notices, which the next leader moves to accounts together with the late
-- usage (scheduler/core/accounts/upgrade.py). A task that has succeeded needs no cap, since it cannot be replayed.
WITH capped AS (
    SELECT id FROM (SELECT id, body FROM live UNION ALL SELECT id, body FROM outcome WHERE state <> 6) AS task
    WHERE json_typeof(replace(body::text, E'\\u0000', E'\\u0020')::json #> '{26,7}') = 'array'
), notice AS (
    SELECT value FROM fact
    WHERE component = 'durable' AND replace(value::text, E'\\u0000', E'\\u0020')::json ->> 'spend' IS NOT NULL
)
INSERT INTO fact (component, key, value, version, changed_us)
SELECT 'accounts', 'leftovers', json_build_object(
    'capped', ARRAY(SELECT id FROM capped), 'notices', ARRAY(SELECT value FROM notice)
), 1, (SELECT clock_us FROM owner)
WHERE (EXISTS (SELECT FROM capped) OR EXISTS (SELECT FROM notice) OR EXISTS (SELECT FROM record WHERE collection = 'durable.late'))
    AND NOT EXISTS (SELECT FROM migration WHERE version = 24);

DELETE FROM fact
WHERE component = 'durable' AND replace(value::text, E'\\u0000', E'\\u0020')::json ->> 'kind' IN ('usage', 'budget');

DO $do$
BEGIN
    PERFORM set_config('search_path', format('%I, pg_temp', current_schema()), true);

    -- Whether a task keeps its idempotency key valid after until_us: it is unfinished, or has ended within the last 7 days.
    CREATE FUNCTION task_keeps_key(number bigint, now_us bigint) RETURNS boolean LANGUAGE sql STABLE SET search_path FROM CURRENT AS $$
        SELECT is_known(number) AND NOT EXISTS (SELECT FROM outcome WHERE id = number AND ended_us <= now_us - 604800000000)
    $$;

    -- The same for a task, a run or a batch. A key without a digest belongs to a batch, or only recognizes a resend. intake_leave
    -- does not use this, because a role that only submits tasks cannot read runs and batches.
    CREATE FUNCTION work_keeps_key(number bigint, digest text, now_us bigint)
    RETURNS boolean LANGUAGE sql STABLE SET search_path FROM CURRENT AS $$
        SELECT CASE
            WHEN digest = '' THEN EXISTS (SELECT FROM batch WHERE id = number AND (unfinished OR ended_us > now_us - 604800000000))
            ELSE task_keeps_key(number, now_us)
                OR EXISTS (SELECT FROM run WHERE id = number AND (state < 6 OR ended_us > now_us - 604800000000))
        END
    $$;
EXCEPTION
    WHEN duplicate_function THEN NULL;
END
$do$;

-- A role that does not own this function skips the change.
DO $do$
BEGIN
    PERFORM set_config('search_path', format('%I, pg_temp', current_schema()), true);

    -- As before, but a key that its task keeps has not expired.
    CREATE OR REPLACE FUNCTION intake_leave(
        given_id bigint, given_body bytea, given_tenant bytea, given_key bytea, given_digest text, window_us bigint, parents bigint[],
        OUT id bigint, OUT known text, OUT missing bigint
    ) LANGUAGE plpgsql SET search_path FROM CURRENT AS $$
    DECLARE
        now_us bigint := server_now_us();
        holder bigint;
    BEGIN
        parents := nullif(parents, '{}');
        IF parents IS NOT NULL THEN
            -- A statement of its own, so that the next one sees what a step of pruning did that was waited for.
            PERFORM pg_advisory_xact_lock_shared(pin_of(parent), hashtext(current_schema())) FROM unnest(parents) AS parent;
            SELECT parent INTO missing FROM unnest(parents) AS parent WHERE NOT is_known(parent) LIMIT 1;
        END IF;
        IF missing IS NOT NULL THEN
            -- The task that has its key already had its parents, which may have been pruned since.
            SELECT task, digest INTO id, known FROM idempotency
            WHERE tenant = given_tenant AND key = given_key AND (until_us > now_us OR task_keeps_key(task, now_us));
            IF FOUND THEN
                missing := NULL;
            END IF;
            RETURN;
        END IF;
        id := coalesce(given_id, intake_ids(1));
        IF given_key IS NOT NULL THEN
            LOOP
                INSERT INTO idempotency AS held (tenant, key, task, digest, until_us)
                VALUES (given_tenant, given_key, id, given_digest, now_us + window_us)
                ON CONFLICT (tenant, key) DO UPDATE SET task = excluded.task, digest = excluded.digest, until_us = excluded.until_us
                WHERE held.until_us <= now_us AND NOT task_keeps_key(held.task, now_us);
                EXIT WHEN FOUND;
                SELECT task, digest INTO holder, known FROM idempotency WHERE tenant = given_tenant AND key = given_key;
                IF FOUND THEN
                    id := holder;
                    RETURN;
                END IF;
                -- It was forgotten between the two.
            END LOOP;
        END IF;
        IF parents IS NOT NULL AND current_setting('transaction_isolation') IN ('repeatable read', 'serializable') THEN
            IF pruned_since(parents) THEN
                RAISE EXCEPTION 'depends_on: a task may have been pruned since this transaction began; try it again'
                    USING ERRCODE = 'serialization_failure';
            END IF;
        END IF;
        INSERT INTO intake (kind, first, last, length, batch, ready, at_us, body, parents)
        VALUES (1, id, id, 1, 0, true, now_us, given_body, parents);
    END
    $$;
EXCEPTION
    WHEN insufficient_privilege THEN RAISE WARNING 'the function intake_leave was not replaced: %', SQLERRM;
END
$do$;

-- The unfinished clean-up tasks, which the next leader fails and counts in its log (scheduler/core/durable/old_clean_up_tasks.py).
INSERT INTO fact (component, key, value, version, changed_us)
SELECT 'clean_ups', 'upgrade', json_agg(id), 1, (SELECT clock_us FROM owner) FROM live
WHERE json_typeof(replace(body::text, E'\\u0000', E'\\u0020')::json #> '{26,17}') = 'array'
HAVING count(*) > 0 AND NOT EXISTS (SELECT FROM migration WHERE version = 24);

-- No link leads from a task to the answers that it has cached so far, so an erasure names them until they have expired.
INSERT INTO record (collection, key, expires_us, value)
SELECT 'owners.missing'::bytea, 'model_cache'::bytea, max(expires_us), ''::bytea FROM record WHERE collection = 'model_cache' HAVING count(*) > 0
ON CONFLICT DO NOTHING;

-- The failed, expired and lost tasks that are steps (`Body.is_step`), which the overview counts apart. As in migration 20,
-- the query also works without the index.
DO $$
BEGIN
    SET LOCAL lock_timeout = '2s';
    CREATE INDEX IF NOT EXISTS outcome_step ON outcome (shard) WHERE state IN (7, 9, 10) AND (
        replace(body::text, E'\\u0000', E'\\u0020')::json ->> 16 IS NOT NULL
        OR replace(body::text, E'\\u0000', E'\\u0020')::json #>> '{26,8}' <> '0'
    );
EXCEPTION
    WHEN insufficient_privilege THEN RAISE WARNING 'the index of failed steps was not created: %', SQLERRM;
END
$$;

-- Counts and lists of the tasks that did not succeed. The queries work without this index too.
DO $$
BEGIN
    SET LOCAL lock_timeout = '2s';
    CREATE INDEX IF NOT EXISTS outcome_by_state ON outcome (state, shard) WHERE state <> 6;
EXCEPTION
    WHEN insufficient_privilege THEN RAISE WARNING 'the index of tasks by state was not created: %', SQLERRM;
END
$$;
