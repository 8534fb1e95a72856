-- `submit_in` runs these functions in a session of the user's, whose temporary tables are looked at first unless the path has them last.
SELECT set_config('search_path', format('%I, pg_temp', current_schema()), true);
ALTER FUNCTION intake_ids SET search_path FROM CURRENT;
ALTER FUNCTION is_known SET search_path FROM CURRENT;
ALTER FUNCTION intake_leave SET search_path FROM CURRENT;
ALTER FUNCTION intake_try SET search_path FROM CURRENT;

-- As before; but the mark is looked for in this schema alone: where it is not, a temporary table would be found even last.
CREATE OR REPLACE FUNCTION refuse_half() RETURNS trigger LANGUAGE plpgsql SET search_path FROM CURRENT AS $$
BEGIN
    IF to_regclass(format('%I.copying', TG_TABLE_SCHEMA)) IS NOT NULL THEN
        RAISE EXCEPTION 'it is an unfinished copy; finish it first with wsaios ledger copy'
            USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    RETURN NULL;
END
$$;
