-- Statements on the intake, where clients enqueue work for the leader to admit, and on the `question` and `answer`
-- tables, which carry requests and responses between them.

-- name: intake_ids
-- Reserve `wanted` ids and return the first.
-- Parameters: wanted
SELECT intake_ids(:wanted::bigint);

-- name: intake_add
-- Enqueue tasks, batch headers or batch rows. A row that already exists with the same first id is kept.
-- Parameters: kinds, firsts, lasts, lengths, batches, readies, bodies
INSERT INTO intake (kind, first, last, length, batch, ready, at_us, body)
SELECT kind, first, last, length, batch, ready, server_now_us(), body FROM unnest(
    :kinds::smallint[], :firsts::bigint[], :lasts::bigint[], :lengths::bigint[], :batches::bigint[], :readies::boolean[],
    :bodies::bytea[]
) AS given (kind, first, last, length, batch, ready, body)
ON CONFLICT (first) DO NOTHING;

-- name: intake_leave
-- Enqueue, one at a time, tasks that have an idempotency key or parents. If a result has neither `id` nor `missing`,
-- another transaction currently holds the key or is pruning. Keys are taken in sorted order, so that two clients that
-- want the same keys rarely collide twice.
-- Returns: (id, known, missing)
-- Parameters: ids, bodies, tenants, keys, digests, windows_us, parents (one JSON array per task)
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
-- Select those of the given ids that exist in the intake or in the ledger.
-- Parameters: ids
SELECT id FROM unnest(:ids::bigint[]) AS given (id) WHERE is_known(id);

-- name: intake_left
-- Select those of the given ids that are still in the intake.
-- Parameters: ids, unread (see intake_waiting)
SELECT id FROM unnest(:ids::bigint[]) AS given (id) WHERE (
    SELECT last >= given.id AND place <> ALL (:unread::bigint[]) FROM intake WHERE first <= given.id ORDER BY first DESC LIMIT 1
);

-- name: intake_seal
-- Seal a batch: store its final header and mark all its rows as ready.
-- Parameters: batch, body
UPDATE intake SET ready = true, body = CASE WHEN kind = 2 THEN :body::bytea ELSE body END WHERE batch = :batch::bigint AND batch <> 0;

-- name: intake_drop
-- Delete a batch that is not sealed.
-- Parameters: batch
DELETE FROM intake WHERE batch = :batch::bigint AND batch <> 0 AND NOT ready;

-- name: intake_sealed
-- Check whether a batch is sealed. Returns NULL if the batch is unknown.
-- Parameters: batch
SELECT coalesce(
    (SELECT true FROM batch WHERE id = :batch::bigint), (SELECT bool_and(ready) FROM intake WHERE batch = :batch::bigint AND batch <> 0)
);

-- name: intake_waiting
-- Select the ready rows to admit next, oldest first, up to `rows` rows, `most` tasks or `bytes` bytes.
-- Returns: (place, kind, first, length, batch, at_us, body, called_off)
-- Parameters: rows, most, bytes, unread (positions of rows that this scheduler cannot decode), after (only later
--     positions), single (only standalone tasks, and batch headers with their first rows)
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

-- name: intake_last_place
-- Select the position of the newest ready row, or 0.
SELECT coalesce(max(place), 0) FROM intake WHERE ready;

-- name: intake_tasks_upto
-- Select the first id of each of the oldest rows of single tasks, up to `rows` rows, `most` tasks or `bytes` bytes.
-- Parameters: upto (the last position), rows, most, bytes, unread
SELECT first FROM (
    SELECT place, first, sum(length) OVER (ORDER BY place) - length AS before,
        sum(size) OVER (ORDER BY place) - size AS bytes_before
    FROM (
        SELECT place, first, length, octet_length(body) AS size FROM intake
        WHERE ready AND kind = 1 AND place <= :upto::bigint AND place <> ALL (:unread::bigint[]) ORDER BY place LIMIT :rows::bigint
    ) AS oldest
) AS counted WHERE before < :most::bigint AND bytes_before < :bytes::bigint ORDER BY place;

-- name: intake_turn
-- Select the first rows of the batches whose id is above `after`.
-- Returns: (batch, first)
-- Parameters: after, but (a batch to skip), rows, unread
SELECT batch, first FROM intake
WHERE batch > :after::bigint AND batch <> 0 AND batch <> :but::bigint AND ready AND place <> ALL (:unread::bigint[])
ORDER BY batch, place LIMIT :rows::bigint;

-- name: intake_supply
-- Select the first id of each of the next rows of the given batches. Takes the batches in the order given, and at most
-- `most` of those that have rows.
-- Parameters: batches, most, rows (per batch), unread
SELECT unnest(firsts) FROM (
    SELECT firsts FROM unnest(:batches::bigint[]) WITH ORDINALITY AS given (number, rank), LATERAL (
        SELECT ARRAY(
            SELECT first FROM intake WHERE batch = given.number AND batch <> 0 AND ready AND place <> ALL (:unread::bigint[])
            ORDER BY batch, place LIMIT :rows::bigint
        ) AS firsts
    ) AS next WHERE firsts <> '{}' ORDER BY rank LIMIT :most::bigint
) AS chosen;

-- name: intake_ahead
-- Select the rows that contain the given ids, with the headers of their batches first.
-- Returns: the columns of intake_waiting
-- Parameters: ids, unread
WITH held AS (
    SELECT nearest.first, nearest.batch FROM unnest(:ids::bigint[]) AS given (id),
    LATERAL (SELECT * FROM intake WHERE first <= given.id ORDER BY first DESC LIMIT 1) AS nearest WHERE nearest.last >= given.id
)
SELECT place, kind, first, length, batch, at_us, body, called_off FROM intake
WHERE first IN (SELECT first FROM held UNION SELECT batch FROM held) AND ready AND place <> ALL (:unread::bigint[])
ORDER BY kind <> 2, place;

-- name: intake_call_on
-- Clear the cancellation marks on the rows of a batch.
-- Parameters: batch
UPDATE intake SET called_off = '{}' WHERE batch = :batch::bigint AND batch <> 0 AND called_off <> '{}';

-- name: intake_call_off
-- Record a cancellation: on every ready row if a lane or everything was cancelled, or on the rows of a cancelled batch.
-- The new mark is the last element of `called_off`.
-- Returns: the columns of intake_waiting; bodies only if a lane was cancelled, and never those of batch rows
-- Parameters: scope, batch (0 matches every row), reason
UPDATE intake SET called_off = called_off || ARRAY[[:scope::text, :reason::text]] WHERE ready AND :batch::bigint IN (0, batch)
RETURNING place, kind, first, length, batch, at_us, CASE WHEN kind <> 3 AND :scope::text LIKE 'lane:%' THEN body ELSE '' END,
    called_off;

-- name: intake_call_off_at
-- Record a cancellation on the given rows only.
-- Parameters: scope, reason, places
UPDATE intake SET called_off = called_off || ARRAY[[:scope::text, :reason::text]] WHERE place = ANY (:places::bigint[]);

-- name: intake_abandoned
-- Delete the unsealed batches whose clients have added nothing since before_us.
-- Parameters: before_us
DELETE FROM intake WHERE batch IN (
    SELECT batch FROM intake WHERE batch <> 0 AND NOT ready GROUP BY batch HAVING max(at_us) < :before_us::bigint
);

-- name: ask
-- Send a request to the leader, under an id from intake_ids. The identity column is not used: it restarts at 1 after a
-- server crash, while a client may still be waiting for a response with that id.
-- Parameters: question, body
INSERT INTO question (id, at_us, body) OVERRIDING SYSTEM VALUE VALUES (:question::bigint, server_now_us(), :body::bytea);

-- name: asked
-- Claim the pending requests, except those in progress. The leader that claims a request must respond to it. Also
-- deletes responses that were not collected within 60 s.
-- Returns: (id, body)
-- Parameters: in_hand
WITH forgotten AS (DELETE FROM answer WHERE at_us < server_now_us() - 60000000)
UPDATE question SET taken = (SELECT epoch FROM owner WHERE one = 1) WHERE id <> ALL (:in_hand::bigint[]) RETURNING id, body;

-- name: send_back
-- Give every unclaimed request the same response. Claimed requests are deleted without one: their result is unknown.
-- Parameters: body
WITH asked AS (DELETE FROM question RETURNING id, taken)
INSERT INTO answer (question, at_us, body) SELECT id, server_now_us(), :body::bytea FROM asked WHERE taken = 0;

-- name: answered
-- Store the response to a request and delete the request.
-- Parameters: question, body
WITH over AS (DELETE FROM question WHERE id = :question::bigint)
INSERT INTO answer (question, at_us, body) VALUES (:question::bigint, server_now_us(), :body::bytea) ON CONFLICT (question) DO NOTHING;

-- name: in_hand
-- Return a row if the current leader has claimed the request and has not responded yet.
-- Parameters: question
SELECT FROM question, owner WHERE id = :question::bigint AND one = 1 AND taken = epoch;

-- name: answers_to
-- Return and delete the responses to the given requests, so that each is delivered once.
-- Returns: (question, body)
-- Parameters: questions
DELETE FROM answer WHERE question = ANY (:questions::bigint[]) RETURNING question, body;

-- name: withdraw
-- Withdraw a request that the client no longer waits for. Deletes a row only if no leader has claimed it.
-- Parameters: question
DELETE FROM question WHERE id = :question::bigint AND taken = 0;

-- name: ends_from
-- Select the task that finished last, if any.
-- Returns: (ended_us, id)
SELECT ended_us, id FROM outcome ORDER BY ended_us DESC, id DESC LIMIT 1;

-- name: ends_after
-- Select the tasks that finished after an (ended_us, id) cursor, in that order.
-- Returns: (ended_us, id, state)
-- Parameters: ended_us, id, limit
SELECT ended_us, id, state FROM outcome WHERE (ended_us, id) > (:ended_us::bigint, :id::bigint)
ORDER BY ended_us, id LIMIT :limit::bigint;

-- name: batches_over
-- Select those of the given ids that belong to a finished batch or a finished run.
-- Parameters: ids
SELECT id FROM batch WHERE id = ANY (:ids::bigint[]) AND NOT unfinished
UNION ALL
SELECT id FROM run WHERE id = ANY (:ids::bigint[]) AND state >= 6;

-- name: standby_announce
-- Show in this session's application_name whether its scheduler is willing to take over the ledger. The announcement
-- ends with the session. The schema is hashed because the name is limited to 63 bytes.
-- Parameters: willing
SELECT set_config(
    'application_name', CASE WHEN :willing::boolean THEN 'wsaios standby ' || hashtext(current_schema()) ELSE 'wsaios intake' END, false
);

-- name: standby_there
-- Check whether any session has announced itself as a standby.
SELECT EXISTS (
    SELECT FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'wsaios standby ' || hashtext(current_schema())
);

-- name: backend_since
-- Select the start time of this session. The server reuses pids, so a pid alone does not identify a session.
SELECT backend_start FROM pg_stat_activity WHERE pid = pg_backend_pid();

-- name: backend_end
-- Terminate a server session that its client has abandoned, unless a pooler has given it to another kind of client.
-- Parameters: pid, since
SELECT pg_terminate_backend(pid) FROM pg_stat_activity
WHERE pid = :pid::integer AND backend_start = :since::timestamptz
    AND pid <> pg_backend_pid() AND application_name ~ '^wsaios (intake|standby)';

-- name: backend_lives
-- Check whether a server session still exists.
-- Parameters: pid, since
SELECT EXISTS (
    SELECT FROM pg_stat_activity WHERE pid = :pid::integer AND backend_start = :since::timestamptz
    AND pid <> pg_backend_pid() AND application_name ~ '^wsaios (intake|standby)'
);

-- name: notify
-- Wake the listeners on a channel.
-- Parameters: channel
SELECT pg_notify(:channel::text, '');

-- name: notify_queue_usage
-- Return the share of the server's queue of notifications that is in use.
SELECT pg_notification_queue_usage();

-- name: notify_each
-- Send each payload on its channel, in order.
-- Parameters: channels, payloads
SELECT count(pg_notify(channel, payload)) FROM unnest(:channels::text[], :payloads::text[]) AS given (channel, payload);

-- name: notify_owner
-- Wake the leader, unless any client did so in the last 50 ms, in which case it is still polling (0008_bell.sql).
-- A role without access to the `intake_rung` sequence always notifies.
-- Parameters: channel
SELECT pg_notify(:channel::text, '')
FROM (SELECT (extract(epoch FROM clock_timestamp()) * 1000000)::bigint AS us) AS now
WHERE CASE
    WHEN NOT (has_sequence_privilege('intake_rung', 'SELECT') AND has_sequence_privilege('intake_rung', 'UPDATE')) THEN true
    WHEN abs(now.us - coalesce(pg_sequence_last_value('intake_rung'), 0)) < 50000 THEN false
    ELSE setval('intake_rung', now.us) > 0
END;

-- name: intake_of
-- Select the ready row whose id range contains the given id.
-- Returns: the columns of intake_waiting, without called_off
-- Parameters: id
SELECT place, kind, first, length, batch, at_us, body FROM (
    SELECT * FROM intake WHERE first <= :id::bigint ORDER BY first DESC LIMIT 1
) AS nearest WHERE ready AND last >= :id::bigint;

-- name: intake_after
-- Select the rows that contain tasks with ids above `after`, ordered by id.
-- Returns: the columns of intake_waiting, without called_off
-- Parameters: after, limit
SELECT place, kind, first, length, batch, at_us, body FROM intake
WHERE last > :after::bigint AND ready AND kind <> 2 ORDER BY first LIMIT :limit::bigint;

-- name: intake_heads
-- Select the headers of sealed batches, newest first.
-- Returns: the columns of intake_waiting, without called_off
-- Parameters: limit
SELECT place, kind, first, length, batch, at_us, body FROM intake WHERE ready AND kind = 2 ORDER BY first DESC LIMIT :limit::bigint;

-- name: intake_total
-- Count the tasks in the intake.
SELECT coalesce(sum(length), 0)::bigint FROM intake WHERE ready AND kind <> 2;
