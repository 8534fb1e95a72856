-- The number keeps release 0.16.0 from misreading stored work. Each statement can run again without harm.

-- Steps no longer run after a cancellation. What was recorded about one that didn't stays in `durable.unfinished`; this
-- was only an index of the last week's records.
DELETE FROM record WHERE collection = 'durable.unfinished.recent';
DELETE FROM fact WHERE component IN ('clean_ups', 'nothing_to_undo');
