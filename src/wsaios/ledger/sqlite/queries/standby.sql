-- What a standby reads to follow the leader's facts.

-- name: facts_rows
-- Select all facts, one a row.
SELECT CAST(component AS BLOB), CAST(key AS BLOB), value FROM fact ORDER BY component, key;

-- name: facts_changed
-- Select the facts that were changed or removed after since_us, each with the time of its last change.
-- Parameters: since_us
SELECT CAST(component AS BLOB), CAST(key AS BLOB), max(at_us) FROM fact_log INDEXED BY fact_log_by_time
WHERE at_us > :since_us GROUP BY component, key;

-- name: facts_latest
-- Select the time of the last change to any fact, or 0.
SELECT coalesce(max(at_us), 0) FROM fact_log;
