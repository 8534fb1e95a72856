-- The statement that driver/watchdog.py runs on a second session when a response is late. SQLite needs no equivalent.

-- name: forgotten
-- Check whether a server session is gone, or has been idle for more than idle_s seconds.
-- Parameters: pid, idle_s
SELECT NOT EXISTS (
    SELECT 1 FROM pg_stat_activity WHERE pid = :pid::integer
        -- The state of another role's session may be hidden; assume then that it is working.
        AND NOT coalesce(state LIKE 'idle%' AND clock_timestamp() - state_change > make_interval(secs => :idle_s::double precision), false)
);
