-- The SQL with which one_statement.py sends a commit in one round trip. SQLite needs no equivalent.

-- name: statement_timeout_s
-- Select this session's time limit for each statement in seconds, or 0 if it has none.
SELECT extract(epoch FROM current_setting('statement_timeout')::interval)::float8;

-- name: function_template
-- Wrap a statement of commit.sql in a temporary function; Python fills in the braces. The function fails unless the
-- statement changes `expected_rows` rows, or that is NULL. It takes its index in the commit and returns the next index.
CREATE OR REPLACE FUNCTION pg_temp.{name}({types}, expected_rows bigint, write_index integer)
RETURNS integer LANGUAGE plpgsql AS $$
DECLARE
    changed_rows bigint;
BEGIN
    {statement}
    GET DIAGNOSTICS changed_rows = ROW_COUNT;
    IF changed_rows <> expected_rows THEN
        RAISE '{name} changed % of % rows', changed_rows, expected_rows
            USING ERRCODE = '{mismatch}', DETAIL = json_build_array(write_index, changed_rows);
    END IF;
    RETURN write_index + 1;
END
$$;
