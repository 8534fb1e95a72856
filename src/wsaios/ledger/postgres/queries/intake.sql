-- The intake, seen from both sides: what clients leave, what the owner takes, and what they say to each other.

-- name: intake_ids
-- The first of so many ids.
-- wanted
SELECT intake_ids(:wanted::bigint);

-- name: intake_add
-- Leave tasks, or the head or rows of a batch; what was left before under the same id stays as it is.
-- kinds, firsts, lasts, lengths, batches, readies, bodies
INSERT INTO intake (kind, first, last, length, batch, ready, at_us, body)
SELECT kind, first, last, length, batch, ready, server_now_us(), body FROM unnest(
    :kinds::smallint[], :firsts::bigint[], :lasts::bigint[], :lengths::bigint[], :batches::bigint[], :readies::boolean[],
    :bodies::bytea[]
) AS given (kind, first, last, length, batch, ready, body)
ON CONFLICT (first) DO NOTHING;

-- name: intake_leave
-- Leave tasks that have an idempotency key or parents, one by one, as (id, known, missing); with neither an id nor `missing` another
-- transaction has the key, or prunes, at this moment. Keys are taken in their order, so that two who want the same ones seldom meet twice.
-- ids, bodies, tenants, keys, digests, windows_us, parents: a JSON array each
SELECT told.id, told.known, told.missing FROM (
    SELECT * FROM unnest(
        :ids::bigint[], :bodies::bytea[], :tenants::bytea[], :keys::bytea[], :digests::text[], :windows_us::bigint[], :parents::json[]
    ) WITH ORDINALITY AS left_here (id, body, tenant, key, digest, window_us, parents, place) ORDER BY tenant, key, place
) AS given,
LATERAL intake_try(
    given.id, given.body, given.tenant, given.key, given.digest, given.window_us,
    ARRAY(SELECT value::bigint FROM json_array_elements_text(given.parents))
) AS told ORDER BY given.place;

-- name: intake_known
-- Which of these ids exist, in the intake or in the ledger.
-- ids
SELECT id FROM unnest(:ids::bigint[]) AS given (id) WHERE is_known(id);

-- name: intake_left
-- Those of these ids that are in the intake still.
-- ids, unread: as in `intake_waiting`
SELECT id FROM unnest(:ids::bigint[]) AS given (id) WHERE (
    SELECT last >= given.id AND place <> ALL (:unread::bigint[]) FROM intake WHERE first <= given.id ORDER BY first DESC LIMIT 1
);

-- name: intake_seal
-- A batch is whole: its head says so, and all of it is ready.
-- batch, body
UPDATE intake SET ready = true, body = CASE WHEN kind = 2 THEN :body::bytea ELSE body END WHERE batch = :batch::bigint AND batch <> 0;

-- name: intake_drop
-- Take a batch back that is not whole.
-- batch
DELETE FROM intake WHERE batch = :batch::bigint AND batch <> 0 AND NOT ready;

-- name: intake_sealed
-- Whether a batch is whole: true, false, or NULL when nobody knows it.
-- batch
SELECT coalesce(
    (SELECT true FROM batch WHERE id = :batch::bigint), (SELECT bool_and(ready) FROM intake WHERE batch = :batch::bigint AND batch <> 0)
);

-- name: intake_waiting
-- What is to be taken in, the oldest first, up to `most` tasks or `bytes`: (place, kind, first, length, batch, at_us, body, called_off).
-- rows, most, bytes, unread: places of rows that nobody here can read; after: only what stands behind this place;
-- single: only tasks of their own, and heads of batches with their first rows
SELECT place, kind, first, length, batch, at_us, body, called_off FROM (
    SELECT *, sum(length) OVER (ORDER BY place) - length AS before,
        sum(octet_length(body)) OVER (ORDER BY place) - octet_length(body) AS bytes_before
    FROM (
        SELECT * FROM intake
        WHERE ready AND place > :after::bigint AND place <> ALL (:unread::bigint[]) AND (
            kind <> 3 OR NOT :single::boolean OR place = ANY (ARRAY(
                SELECT (SELECT place FROM intake WHERE batch = head.batch AND batch <> 0 AND kind = 3 ORDER BY batch, place LIMIT 1)
                FROM intake AS head WHERE ready AND kind = 2 AND place > :after::bigint ORDER BY head.place LIMIT :rows::bigint
            ))
        )
        ORDER BY place LIMIT :rows::bigint
    ) AS oldest
) AS counted WHERE before < :most::bigint AND bytes_before < :bytes::bigint OR before = 0 ORDER BY place;

-- name: intake_turn
-- The first rows of the batches after this one, as (batch, first).
-- after, but: a batch that is left out; rows, unread
SELECT batch, first FROM intake
WHERE batch > :after::bigint AND batch <> 0 AND batch <> :but::bigint AND ready AND place <> ALL (:unread::bigint[])
ORDER BY batch, place LIMIT :rows::bigint;

-- name: intake_supply
-- The first ids of the next rows of these batches, in the order given, of so many of them as have some.
-- batches, most, rows: of each; unread
SELECT unnest(firsts) FROM (
    SELECT firsts FROM unnest(:batches::bigint[]) WITH ORDINALITY AS given (number, rank), LATERAL (
        SELECT ARRAY(
            SELECT first FROM intake WHERE batch = given.number AND batch <> 0 AND ready AND place <> ALL (:unread::bigint[])
            ORDER BY batch, place LIMIT :rows::bigint
        ) AS firsts
    ) AS next WHERE firsts <> '{}' ORDER BY rank LIMIT :most::bigint
) AS chosen;

-- name: intake_ahead
-- What holds these ids, heads of batches first, as `intake_waiting` has it.
-- ids, unread
WITH held AS (
    SELECT nearest.first, nearest.batch FROM unnest(:ids::bigint[]) AS given (id),
    LATERAL (SELECT * FROM intake WHERE first <= given.id ORDER BY first DESC LIMIT 1) AS nearest WHERE nearest.last >= given.id
)
SELECT place, kind, first, length, batch, at_us, body, called_off FROM intake
WHERE first IN (SELECT first FROM held UNION SELECT batch FROM held) AND ready AND place <> ALL (:unread::bigint[])
ORDER BY kind <> 2, place;

-- name: intake_call_on
-- Forget that rows of a batch were called off.
-- batch
UPDATE intake SET called_off = '{}' WHERE batch = :batch::bigint AND batch <> 0 AND called_off <> '{}';

-- name: intake_call_off
-- Note on all that is there that a lane or everything was cancelled, or on rows that their batch was: as `intake_waiting`, with bodies only
-- where a lane was, and not of rows. The last of `called_off` is this time.
-- scope, batch: 0: whatever it is part of; reason
UPDATE intake SET called_off = called_off || ARRAY[[:scope::text, :reason::text]] WHERE ready AND :batch::bigint IN (0, batch)
RETURNING place, kind, first, length, batch, at_us, CASE WHEN kind <> 3 AND :scope::text LIKE 'lane:%' THEN body ELSE '' END,
    called_off;

-- name: intake_call_off_at
-- Note the same on these rows alone.
-- scope, reason, places
UPDATE intake SET called_off = called_off || ARRAY[[:scope::text, :reason::text]] WHERE place = ANY (:places::bigint[]);

-- name: intake_abandoned
-- Take back batches whose clients added nothing for so long.
-- before_us
DELETE FROM intake WHERE batch IN (
    SELECT batch FROM intake WHERE batch <> 0 AND NOT ready GROUP BY batch HAVING max(at_us) < :before_us::bigint
);

-- name: ask
-- Ask the owner under a number out of `intake_ids`. The column itself would count from 1 again when the server has crashed, and somebody
-- may wait for that number still.
-- question, body
INSERT INTO question (id, at_us, body) OVERRIDING SYSTEM VALUE VALUES (:question::bigint, server_now_us(), :body::bytea);

-- name: asked
-- What was asked, as (id, body), but for what is in hand; whoever takes a question answers it. Old answers that nobody wanted go.
-- in_hand
WITH forgotten AS (DELETE FROM answer WHERE at_us < server_now_us() - 60000000)
UPDATE question SET taken = (SELECT epoch FROM owner) WHERE id <> ALL (:in_hand::bigint[]) RETURNING id, body;

-- name: send_back
-- Give every question that nobody has taken the same answer. What became of the others nobody knows.
-- body
WITH asked AS (DELETE FROM question RETURNING id, taken)
INSERT INTO answer (question, at_us, body) SELECT id, server_now_us(), :body::bytea FROM asked WHERE taken = 0;

-- name: answered
-- Answer a question.
-- question, body
WITH over AS (DELETE FROM question WHERE id = :question::bigint)
INSERT INTO answer (question, at_us, body) VALUES (:question::bigint, server_now_us(), :body::bytea) ON CONFLICT (question) DO NOTHING;

-- name: in_hand
-- A row when the owner of this epoch has the question and has not answered it yet.
-- question
SELECT FROM question, owner WHERE id = :question::bigint AND taken = epoch;

-- name: answers_to
-- The answers to these questions, as (question, body); they are told once.
-- questions
DELETE FROM answer WHERE question = ANY (:questions::bigint[]) RETURNING question, body;

-- name: withdraw
-- Nobody waits for the answer to this question any more; a row: nobody had taken it.
-- question
DELETE FROM question WHERE id = :question::bigint AND taken = 0;

-- name: ends_from
-- When the last task ended, as (ended_us, id); nothing when none did.
SELECT ended_us, id FROM outcome ORDER BY ended_us DESC, id DESC LIMIT 1;

-- name: ends_after
-- What ended after a place in the order of ends, as (ended_us, id, state).
-- ended_us, id, limit
SELECT ended_us, id, state FROM outcome WHERE (ended_us, id) > (:ended_us::bigint, :id::bigint)
ORDER BY ended_us, id LIMIT :limit::bigint;

-- name: batches_over
-- Those of these batches whose rows have all ended, and of these runs that have ended.
-- ids
SELECT id FROM batch WHERE id = ANY (:ids::bigint[]) AND NOT unfinished
UNION ALL
SELECT id FROM run WHERE id = ANY (:ids::bigint[]) AND state >= 6;

-- name: standby_announce
-- Say in the name of this session whether its scheduler would take the ledger over; that ends with the session. A name has 63 bytes at most.
-- willing
SELECT set_config(
    'application_name', CASE WHEN :willing::boolean THEN 'wsaios standby ' || hashtext(current_schema()) ELSE 'wsaios intake' END, false
);

-- name: standby_there
-- Whether a session says so.
SELECT EXISTS (
    SELECT FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'wsaios standby ' || hashtext(current_schema())
);

-- name: backend_since
-- When this session began: its number is given to another one when it has ended.
SELECT backend_start FROM pg_stat_activity WHERE pid = pg_backend_pid();

-- name: backend_end
-- End a session of this server that nobody reads from any more.
-- pid, since
SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE pid = :pid::integer AND backend_start = :since::timestamptz;

-- name: backend_lives
-- Whether a session of this server is there still.
-- pid, since
SELECT EXISTS (SELECT FROM pg_stat_activity WHERE pid = :pid::integer AND backend_start = :since::timestamptz);

-- name: notify
-- Wake who listens.
-- channel
SELECT pg_notify(:channel::text, '');

-- name: notify_owner
-- Wake the owner, unless anybody did so within 50 ms: it still looks by itself then (0008_bell.sql). Who may not know that, wakes it.
-- channel
SELECT pg_notify(:channel::text, '')
FROM (SELECT (extract(epoch FROM clock_timestamp()) * 1000000)::bigint AS us) AS now
WHERE CASE
    WHEN NOT (has_sequence_privilege('intake_rung', 'SELECT') AND has_sequence_privilege('intake_rung', 'UPDATE')) THEN true
    WHEN abs(now.us - coalesce(pg_sequence_last_value('intake_rung'), 0)) < 50000 THEN false
    ELSE setval('intake_rung', now.us) > 0
END;

-- name: intake_of
-- The row that may hold this id, if it is ready: as `intake_waiting`.
-- id
SELECT place, kind, first, length, batch, at_us, body FROM (
    SELECT * FROM intake WHERE first <= :id::bigint ORDER BY first DESC LIMIT 1
) AS nearest WHERE ready AND last >= :id::bigint;

-- name: intake_after
-- Rows with tasks of ids above this one, by id: as `intake_waiting`.
-- after, limit
SELECT place, kind, first, length, batch, at_us, body FROM intake
WHERE last > :after::bigint AND ready AND kind <> 2 ORDER BY first LIMIT :limit::bigint;

-- name: intake_heads
-- Batches that are whole, the latest first: as `intake_waiting`.
-- limit
SELECT place, kind, first, length, batch, at_us, body FROM intake WHERE ready AND kind = 2 ORDER BY first DESC LIMIT :limit::bigint;

-- name: intake_total
-- How many tasks are in the intake.
SELECT coalesce(sum(length), 0)::bigint FROM intake WHERE ready AND kind <> 2;
