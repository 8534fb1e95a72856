-- This version also keeps releases up to 0.5.0 from misreading vectors that are stored as float32, and the records of the
-- command, model and server that a batch or run belongs to.

-- Messages between the leader and the workers of `wsaios work --app`. The recipient deletes the rows that it reads.
-- A crash may empty the table, because both ends send a message again until it is acknowledged.
CREATE UNLOGGED TABLE worker_message (
    id        bigint GENERATED ALWAYS AS IDENTITY,
    recipient text   NOT NULL,
    at_us     bigint NOT NULL,
    body      bytea  NOT NULL,
    PRIMARY KEY (recipient, id)
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 1000, autovacuum_vacuum_cost_delay = 0);
-- Bodies are read once, moments after they are written, so compressing them would only cost time.
ALTER TABLE worker_message ALTER COLUMN body SET STORAGE EXTERNAL;
