-- The number keeps release 0.16.0 from misreading stored work. Each statement can run again without harm.
-- A task's body is an array (kernel/tasks/task.py). These positions are used here: 0 accepted_us, 6 flags, 16 step, 22 spend,
-- 26 durable, 27 lineage and 29 delay_us. Within 26: 7 budget, 8 parent and 14 passed.

-- 1. Accounts (kernel/costs/accounts.py), for the work that releases up to 0.4.0 began.
--
-- Those releases kept a cap in the task's own record, and added a child's usage to its parent's record when the child ended.
-- What they added stays there. The rest is charged to the accounts. Migrations 7 and 17 have listed the tasks in the facts
-- `upgrade` and `leftovers`, which are gone if a scheduler of an earlier release has already converted them.
CREATE TEMP TABLE listed AS
SELECT iif(fact.key = 'upgrade', 'function', list.key) AS list, item.value
FROM fact, json_each(iif(fact.key = 'upgrade', json_array(json(fact.value)), fact.value)) AS list, json_each(list.value) AS item
WHERE fact.component = 'accounts' AND fact.key IN ('upgrade', 'leftovers') AND fact.value IS NOT NULL;

-- The task or run that each cycle of a goal waits for.
CREATE TEMP TABLE goal_cycle AS
SELECT key AS goal, key || '.' || coalesce(value ->> '$.cycle.number', 0) AS name,
    coalesce(value ->> 'task', 0) AS task, coalesce(value ->> 'run', 0) AS run
FROM fact WHERE component = 'plan' AND value IS NOT NULL;

-- The work that needs a lineage. A child is what a durable function has started, and `passed` is the part of its usage that
-- its parent's record includes.
CREATE TEMP TABLE work (id INTEGER PRIMARY KEY, kind, parent INTEGER, is_child, is_capped, is_unfinished, is_row, spend, passed);
CREATE INDEX temp.work_by_parent ON work (parent);

WITH task AS (
    SELECT id, shard, body, true AS is_unfinished FROM live WHERE id IN (SELECT value FROM listed WHERE list = 'function')
    UNION
    SELECT id, shard, body, false FROM outcome WHERE id IN (SELECT value FROM listed WHERE list = 'function')
    UNION
    SELECT id, shard, body, true FROM live WHERE id IN (SELECT task FROM goal_cycle) AND body ->> '$[27]' IS NULL
    UNION
    SELECT id, shard, body, true FROM live
    WHERE EXISTS (SELECT 1 FROM goal_cycle WHERE run <> 0) AND shard IN (SELECT id FROM shard WHERE batch = 0)
        AND body ->> '$[16][0]' IN (SELECT run FROM goal_cycle) AND body ->> '$[27]' IS NULL
)
INSERT INTO work
SELECT task.id, 'task', coalesce(nullif(batch, 0), body ->> '$[16][0]', body ->> '$[26][8]'), (body ->> '$[26][8]' > 0) IS TRUE,
    body ->> '$[26][7]' IS NOT NULL, is_unfinished, batch <> 0, body ->> '$[22]', body ->> '$[26][14]'
FROM task JOIN shard ON shard.id = task.shard;

INSERT INTO work
SELECT id, 'batch', meta ->> '$.parent_step.task', meta ->> '$.parent_step.task' IS NOT NULL, true, true, false, NULL, NULL
FROM batch WHERE unfinished AND meta ->> 'started_by' IS NULL AND EXISTS (SELECT 1 FROM listed WHERE list = 'function');

INSERT OR IGNORE INTO work
SELECT id, 'run', NULL, false, false, true, false, NULL, NULL FROM run
WHERE id IN (SELECT run FROM goal_cycle UNION SELECT parent FROM work);

-- The name of each account (kernel/ids.py).
CREATE TEMP TABLE named (id INTEGER PRIMARY KEY, name TEXT UNIQUE);

INSERT INTO named
SELECT id, kind || '_' || (
    SELECT group_concat(substr('0123456789abcdefghjkmnpqrstvwxyz', (number.id >> bits.value & 31) + 1, 1), '' ORDER BY bits.key)
    FROM json_each('[60,55,50,45,40,35,30,25,20,15,10,5,0]') AS bits
) AS name
FROM (
    SELECT id, kind FROM work
    UNION SELECT iif(list = 'notices', value ->> 'number', value), 'task' FROM listed
    UNION SELECT CAST(key AS INTEGER), 'task' FROM record WHERE collection = 'durable.late'
) AS number;

-- The children of work that has ended are being cancelled, and need no lineage.
CREATE TEMP TABLE lineage AS
WITH RECURSIVE tree (id, above, accounts) AS (
    SELECT id, iif(goal IS NULL, '[]', json_array(goal, name)), iif(goal IS NULL, '[]', json_array(goal))
    FROM work LEFT JOIN goal_cycle ON id IN (task, run)
    WHERE parent IS NULL OR parent NOT IN (SELECT id FROM work WHERE is_unfinished)
    UNION ALL
    SELECT child.id, json_insert(above, '$[#]', name), iif(work.is_capped, json_insert(accounts, '$[#]', name), accounts)
    FROM tree JOIN work USING (id) JOIN named USING (id) JOIN work AS child ON child.parent = tree.id WHERE work.is_unfinished
)
SELECT * FROM tree JOIN work USING (id) JOIN named USING (id);

-- Each amount of usage that an account has yet to be charged with. `place` is its position in a `Spend`.
CREATE TEMP TABLE charge AS
WITH RECURSIVE packed (accounts, sign, digits) AS (
    -- Two kinds of records have a `Spend` in MessagePack. One is the usage that reached a task after it had ended.
    SELECT json_array(name), 1, hex(substr(value, 2))
    FROM record JOIN named ON id = CAST(key AS INTEGER) WHERE collection = 'durable.late'
    UNION ALL
    -- The other is a step, in which the part of a batch's usage that its parent has counted follows the batch's id.
    SELECT above, -1, hex(substr(value, nullif(instr(value, unhex(printf('cf%016x', id))), 0) + 9))
    FROM lineage JOIN batch USING (id) JOIN record ON collection = 'durable.steps' AND record.key = meta ->> '$.parent_step.step'
), item (accounts, sign, place, last_place, digits) AS (
    SELECT accounts, sign, 0, ('0x' || substr(digits, 2, 1) ->> '$') - 1, substr(digits, 3) FROM packed WHERE digits LIKE '9%'
    UNION ALL
    SELECT accounts, sign, place + 1, last_place, substr(digits, 3 + 2 * CASE
        WHEN substr(digits, 1, 2) BETWEEN 'CC' AND 'CF' THEN 1 << ('0x' || substr(digits, 1, 2) ->> '$') - 0xcc  -- a number
        WHEN substr(digits, 1, 2) BETWEEN 'A0' AND 'BF' THEN ('0x' || substr(digits, 1, 2) ->> '$') - 0xa0  -- a short text
        WHEN substr(digits, 1, 2) = 'D9' THEN ('0x' || substr(digits, 3, 2) ->> '$') + 1  -- a longer one
        ELSE 0
    END)
    FROM item WHERE place < last_place
), payer (accounts, spend, passed) AS (
    -- Work that is no child has been counted by its batch or run, but not by its goal.
    SELECT (SELECT json_group_array(value) FROM json_each(above) WHERE is_child OR value GLOB 'goal_*'), spend, passed
    FROM lineage WHERE NOT is_row
    UNION ALL
    SELECT above, CAST(value AS TEXT) -> 4, NULL
    FROM lineage JOIN record ON collection = 'usage.batches' AND key > id || char(31) AND key < id || char(32) WHERE is_child
    UNION ALL
    SELECT json_insert(coalesce(above, '[]'), '$[#]', named.name), value -> 'spend', NULL
    FROM listed JOIN named ON named.id = value ->> 'number' LEFT JOIN lineage ON lineage.id = named.id AND is_unfinished
    WHERE list = 'notices'
), amount (accounts, place, amount) AS (
    SELECT accounts, key, value FROM payer, json_each(spend)
    UNION ALL
    SELECT accounts, key, -value FROM payer, json_each(passed)
    UNION ALL
    SELECT accounts, place, sign * ('0x' || iif(
        digits < '8', substr(digits, 1, 2), substr(digits, 3, 2 << ('0x' || substr(digits, 1, 2) ->> '$') - 0xcc)
    ) ->> '$')
    FROM item WHERE digits < '8' OR substr(digits, 1, 2) BETWEEN 'CC' AND 'CF'
)
SELECT value AS account, place, sum(amount) AS amount FROM amount, json_each(accounts)
-- The other positions say how one answer ended.
WHERE place IN (0, 1, 2, 3, 4, 5, 8, 9, 10, 11, 12) GROUP BY account, place HAVING sum(amount) <> 0;

INSERT INTO record (collection, key, expires_us, value)
SELECT 'accounts', account || '/0.0.0', 0, CAST(json_group_array(iif(key = 7, NULL, coalesce(amount, 0)) ORDER BY key) AS BLOB)
FROM (SELECT DISTINCT account FROM charge WHERE account NOT GLOB 'goal_*') AS charged
JOIN json_each('[0,0,0,0,0,0,0,0,0,0,0,0,0]') LEFT JOIN (SELECT account, place AS key, amount FROM charge) USING (account, key)
GROUP BY account;

-- A goal's usage is in its progress, and that of its cycle in its plan.
INSERT INTO fact (component, key, value, version, changed_us)
SELECT part.component, part.goal, json_set(
    coalesce(value, '{}'),
    path || 'tokens', coalesce(value ->> (path || 'tokens'), 0) + total.tokens,
    path || 'cost', round(coalesce(value ->> (path || 'cost'), 0) + total.nanocost / 1e9, 9),
    path || 'unpriced', coalesce(value ->> (path || 'unpriced'), 0) + total.unpriced,
    path || 'estimated', coalesce(value ->> (path || 'estimated'), 0) + total.estimated
), coalesce(version, 0) + 1, (SELECT clock_us FROM owner)
FROM (
    SELECT 'progress' AS component, goal, goal AS account, '$.' AS path FROM goal_cycle
    UNION ALL
    SELECT 'plan', goal, name, '$.cycle.' FROM goal_cycle
) AS part JOIN (
    SELECT account, sum(amount * (place = 3)) AS tokens, sum(amount * (place = 4)) AS nanocost,
        sum(amount * (place = 5)) AS unpriced, sum(amount * (place = 11)) AS estimated
    FROM charge GROUP BY account
) AS total USING (account) LEFT JOIN fact ON fact.component = part.component AND fact.key = part.goal
WHERE true
ON CONFLICT (component, key) DO UPDATE SET value = excluded.value, version = excluded.version, changed_us = excluded.changed_us;

-- Each cap moves to its task's account, with a copy of the task's own usage.
WITH capped AS (
    SELECT name, body FROM named JOIN (SELECT id, body FROM live UNION ALL SELECT id, body FROM outcome) USING (id)
    WHERE id IN (SELECT value FROM listed WHERE list = 'capped')
)
INSERT OR REPLACE INTO record (collection, key, expires_us, value)
SELECT 'accounts', name || '/terms', 0, CAST(json_object('max_cost', (body ->> '$[26][7][0]') / 1e9) AS BLOB) FROM capped
UNION ALL
SELECT 'accounts', name || '/own', 0, CAST(coalesce(body ->> '$[22]', '[]') AS BLOB) FROM capped;

-- Release 0.16.0 did that too, but left the task without the flag CAPPED. One that has succeeded cannot be replayed.
UPDATE live SET body = jsonb_set(body, '$[6]', body ->> '$[6]' | 4096) WHERE json_type(body, '$[26][7]') = 'array';

INSERT OR REPLACE INTO outcome (id, fence, state, shard, ended_us, key, expires_us, codec, failure, body, result)
SELECT id, fence, state, shard, ended_us, key, expires_us, codec, failure, jsonb_set(body, '$[6]', body ->> '$[6]' | 4096), result
FROM outcome WHERE state <> 6 AND json_type(body, '$[26][7]') = 'array';

-- The bodies of the earliest releases end after position 21, so the missing fields get their defaults first.
UPDATE live SET body = jsonb_set(
    jsonb_insert(body, '$[22]', NULL, '$[23]', '', '$[24]', 0, '$[25]', NULL, '$[26]', NULL),
    '$[27]', json_array(json(above), json(accounts))
)
FROM lineage WHERE lineage.id = live.id AND above <> '[]' AND NOT is_row;

UPDATE batch SET meta = json_set(meta, '$.started_by', json_array(json(above), json(accounts)))
FROM lineage WHERE lineage.id = batch.id AND above <> '[]';

-- Work that is above a child has started other work. The account of such a batch has a copy of its caps.
CREATE TEMP TABLE starter AS SELECT DISTINCT value AS name FROM lineage, json_each(above) WHERE is_child;

UPDATE live SET body = jsonb_set(body, '$[6]', body ->> '$[6]' | 8192) WHERE id IN (SELECT id FROM named JOIN starter USING (name));

UPDATE batch SET meta = json_set(meta, '$.started_work', json('true')) WHERE id IN (SELECT id FROM named JOIN starter USING (name));

INSERT OR REPLACE INTO record (collection, key, expires_us, value)
SELECT 'accounts', name || '/terms', 0, CAST(json_object(
    'max_cost', meta -> '$.definition.max_cost', 'token_budget', meta -> '$.definition.token_budget'
) AS BLOB)
FROM starter JOIN named USING (name) JOIN batch USING (id);

INSERT OR REPLACE INTO record (collection, key, expires_us, value)
SELECT 'accounts', name || '/terms', 0, CAST(json_insert(
    coalesce(CAST(value AS TEXT), '{}'), '$.lineage', json_array(json(above), json(accounts)),
    '$.started_work', json(iif(name IN starter, 'true', 'false'))
) AS BLOB)
FROM lineage LEFT JOIN record ON collection = 'accounts' AND key = name || '/terms'
WHERE kind = 'run' AND CAST(value AS TEXT) ->> 'lineage' IS NULL;

DELETE FROM fact WHERE component = 'accounts' AND key IN ('upgrade', 'leftovers');
DELETE FROM record WHERE collection = 'durable.late';
DROP TABLE temp.listed;
DROP TABLE temp.goal_cycle;
DROP TABLE temp.work;
DROP TABLE temp.named;
DROP TABLE temp.lineage;
DROP TABLE temp.charge;
DROP TABLE temp.starter;

-- 2. Values that earlier releases did not store, and that later ones worked out whenever they read them.

-- Releases up to 0.7.0 did not store the delay of a task that has yet to start, and so lacks the flag STARTED.
UPDATE live SET body = jsonb_set(
    jsonb_insert(body, '$[22]', NULL, '$[23]', '', '$[24]', 0, '$[25]', NULL, '$[26]', NULL, '$[27]', NULL, '$[28]', ''),
    '$[29]', due_us - (body ->> '$[0]')
)
WHERE due_us IS NOT NULL AND due_us > body ->> '$[0]' AND coalesce(body ->> '$[29]', 0) = 0 AND body ->> '$[6]' & 2 = 0;

-- Releases up to 0.13.0 did not store the latest time that a trigger has fired for.
WITH fired (name, at_us) AS (
    SELECT key, value ->> 'last_us' FROM fact WHERE component = 'trigger_standing'
    UNION ALL
    SELECT fact.key, entry.value ->> 0
    FROM fact, json_each(iif(component = 'trigger_history', fact.value, fact.value -> 'history')) AS entry
    WHERE component IN ('trigger_standing', 'trigger_history') AND entry.value ->> 2 <> ''
)
UPDATE fact SET value = json_set(value, '$.latest_us', latest.at_us), version = version + 1, changed_us = (SELECT clock_us FROM owner)
FROM (SELECT name, max(at_us) AS at_us FROM fired GROUP BY name) AS latest
WHERE component = 'trigger_standing' AND key = name AND value IS NOT NULL AND latest.at_us > coalesce(value ->> 'latest_us', 0);

-- Releases up to 0.15.0 had the step of an open wait only in its key, TENANT 0x1f TASK/STAGE/STEP, and ended its value with the
-- cursor. A task's id has 19 digits there.
WITH wait AS (
    SELECT key, substr(key, instr(key, char(31)) + 21) AS stage_and_step FROM record
    WHERE collection = 'durable.waits' AND CAST(substr(value, -12) AS TEXT) = '"cursor":""}'
)
UPDATE record SET value = CAST(
    substr(value, 1, length(value) - 1) || ',"step":' || json_quote(substr(stage_and_step, instr(stage_and_step, '/') + 1)) || '}'
AS BLOB)
FROM wait WHERE collection = 'durable.waits' AND record.key = wait.key;

-- Release 0.3.0 recorded an output file without its batch. Every later release has treated such a record as missing.
DELETE FROM record WHERE collection = 'written_files' AND value = x'31' AND instr(key, '/') = 0;

-- 3. What this release no longer uses.

-- Steps no longer run after a cancellation. What was recorded about one that didn't stays in `durable.unfinished`; this
-- was only an index of the last week's records.
DELETE FROM record WHERE collection = 'durable.unfinished.recent';
DELETE FROM fact WHERE component IN ('clean_ups', 'nothing_to_undo');

-- 4. What lets an erasure read only the work that it deletes (kernel/erasure/descendants.py).

CREATE INDEX IF NOT EXISTS idempotency_by_work ON idempotency (task) WHERE digest <> '';

WITH task AS (
    SELECT id, body FROM live WHERE shard IN (SELECT id FROM shard WHERE batch = 0)
    UNION ALL
    SELECT id, body FROM outcome WHERE shard IN (SELECT id FROM shard WHERE batch = 0)
), lineage (kind, id, above, parent) AS (
    SELECT 'task', id, body -> '$[27][0]', body ->> '$[26][8]' FROM task WHERE json_valid(body, 8)
    UNION ALL
    SELECT 'batch', id, meta -> '$.started_by[0]', NULL FROM batch
), named (name, above, parent) AS (
    SELECT kind || '_' || (
        SELECT group_concat(substr('0123456789abcdefghjkmnpqrstvwxyz', (lineage.id >> bits.value & 31) + 1, 1), '' ORDER BY bits.key)
        FROM json_each('[60,55,50,45,40,35,30,25,20,15,10,5,0]') AS bits
    ), above, parent
    FROM lineage WHERE above IS NOT NULL OR parent > 0
    UNION ALL
    SELECT substr(key, 1, instr(key, '/') - 1), CAST(value AS TEXT) -> '$.lineage[0]', NULL FROM record
    WHERE collection = 'accounts' AND key GLOB 'run_*/terms'
), link (ancestor, descendant) AS (
    SELECT ancestor.value, name FROM named, json_each(above) AS ancestor WHERE ancestor.value GLOB 'task_*'
    UNION ALL
    -- The children of steps that releases up to 0.4.0 began have no lineage.
    SELECT 'task_' || (
        SELECT group_concat(substr('0123456789abcdefghjkmnpqrstvwxyz', (named.parent >> bits.value & 31) + 1, 1), '' ORDER BY bits.key)
        FROM json_each('[60,55,50,45,40,35,30,25,20,15,10,5,0]') AS bits
    ), name
    FROM named WHERE above IS NULL AND parent > 0
)
INSERT OR IGNORE INTO record (collection, key, expires_us, value) SELECT 'descendants', ancestor || '/' || descendant, 0, x'' FROM link;

-- Only a callback's message names the work that it reports. The tasks above that work get a link too.
WITH task AS (
    SELECT id FROM live WHERE shard IN (SELECT id FROM shard WHERE handler = 'wsaios.callback')
    UNION ALL
    SELECT id FROM outcome WHERE shard IN (SELECT id FROM shard WHERE handler = 'wsaios.callback')
), callback (subject, name) AS MATERIALIZED (
    SELECT CAST(data AS TEXT) ->> 'body' ->> '$.data.id', 'task_' || (
        SELECT group_concat(substr('0123456789abcdefghjkmnpqrstvwxyz', (task.id >> bits.value & 31) + 1, 1), '' ORDER BY bits.key)
        FROM json_each('[60,55,50,45,40,35,30,25,20,15,10,5,0]') AS bits
    )
    FROM task JOIN payload USING (id)
    WHERE CASE WHEN json_valid(CAST(data AS TEXT)) THEN json_valid(CAST(data AS TEXT) ->> 'body') END
), link (ancestor, descendant) AS MATERIALIZED (
    SELECT substr(key, 1, instr(key, '/') - 1), substr(key, instr(key, '/') + 1) FROM record WHERE collection = 'descendants'
)
INSERT OR IGNORE INTO record (collection, key, expires_us, value)
SELECT 'descendants', subject || '/' || name, 0, x'' FROM callback
UNION ALL
SELECT 'descendants', ancestor || '/' || name, 0, x'' FROM callback JOIN link ON descendant = subject;
