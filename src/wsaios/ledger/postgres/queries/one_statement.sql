-- The SQL with which one_statement.py sends a commit in one round trip. SQLite needs no equivalent.

-- name: statement_timeout_set
-- Check whether this session limits the time of each statement.
SELECT current_setting('statement_timeout') <> '0';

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
