-- The index of answers: what each row of a batch has asked each of its models (kernel/answer_index.py).
CREATE TABLE answer_entry (
    batch       INTEGER NOT NULL,
    task        INTEGER NOT NULL,
    handler     TEXT    NOT NULL,
    digest      TEXT    NOT NULL,
    occurrence  INTEGER NOT NULL,
    token_limit INTEGER NOT NULL,
    job         TEXT    NOT NULL,
    completion  TEXT,
    data        BLOB    NOT NULL,
    PRIMARY KEY (batch, task, handler)
) STRICT;
CREATE INDEX answer_by_request ON answer_entry (digest, occurrence);
-- Finds the last of a batch's equal requests. It is empty unless there are any.
CREATE INDEX answer_repeated ON answer_entry (batch, digest, occurrence) WHERE occurrence > 0;

-- The answers that were asked for until this time have no entries yet (scheduler/service/reuse/earlier_releases.py).
INSERT INTO record (collection, key, expires_us, value)
SELECT 'answers.earlier', 'until_us', 0, CAST(CAST(clock_us AS TEXT) AS BLOB) FROM owner WHERE EXISTS (SELECT 1 FROM batch);

-- When a batch finished, which is when the retention time of its rows begins. It means nothing while the batch is unfinished.
ALTER TABLE batch ADD COLUMN ended_us INTEGER NOT NULL DEFAULT 0;
UPDATE batch SET ended_us = last.ended_us FROM (
    SELECT shard.batch, max(outcome.ended_us) AS ended_us FROM outcome CROSS JOIN shard ON shard.id = outcome.shard GROUP BY shard.batch
) AS last WHERE last.batch = batch.id;
