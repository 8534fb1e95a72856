-- The statements that driver/connect.py runs on a new connection. SQLite needs no equivalent.

-- name: session_state
-- Select this session's server pid, whether the server is a replica, and which of the given settings have another value.
-- Parameters: names, wanted
SELECT pg_backend_pid(), pg_is_in_recovery(), ARRAY(
    SELECT name FROM unnest(:names::text[], :wanted::text[]) AS given (name, value) WHERE current_setting(name) <> value
);

-- name: session_set
-- Apply settings for the rest of this session.
-- Parameters: names, wanted
SELECT set_config(name, value, false) FROM unnest(:names::text[], :wanted::text[]) AS given (name, value);
