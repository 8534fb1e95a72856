-- What was cancelled by its lane, or with everything, before an owner took it in: (scope, reason) of each time.
ALTER TABLE intake ADD COLUMN called_off text[] NOT NULL DEFAULT '{}';

-- In which epoch an owner has taken the question; 0: nobody has.
ALTER TABLE question ADD COLUMN taken bigint NOT NULL DEFAULT 0;

-- As before; but a call that is cancelled at any moment lets go of the lock.
CREATE OR REPLACE FUNCTION intake_ids(wanted bigint) RETURNS bigint LANGUAGE plpgsql SET search_path FROM CURRENT AS $$
DECLARE
    start bigint;
BEGIN
    BEGIN
        PERFORM pg_advisory_lock(1465073994, hashtext(current_schema()));
        SELECT greatest(last_value + 1, (server_now_us() / 1000 - 1577836800000) << 12) INTO start FROM intake_id;
        PERFORM setval('intake_id', start + wanted - 1);
        PERFORM pg_advisory_unlock(1465073994, hashtext(current_schema()));
    EXCEPTION WHEN query_canceled OR OTHERS THEN
        PERFORM pg_advisory_unlock(1465073994, hashtext(current_schema()));
        RAISE;
    END;
    RETURN ((start >> 12) << 22) | (start & 4095);
END
$$;

-- As before; but the partitions of a day belong to whom the table belongs, where that is a role of whoever makes them: another member of
-- it is to drop them.
CREATE OR REPLACE FUNCTION day_make(day integer) RETURNS boolean LANGUAGE plpgsql SET lock_timeout = '100ms' AS $$
DECLARE
    family text;
    made   text;
    master name;
BEGIN
    FOREACH family IN ARRAY day_families() LOOP
        made := day_table(family, day);
        CONTINUE WHEN to_regclass(made) IS NOT NULL;
        EXECUTE format('CREATE TABLE %I (LIKE %I INCLUDING ALL)', made, family);
        EXECUTE format(
            'ALTER TABLE %I ATTACH PARTITION %I FOR VALUES FROM (%s) TO (%s)', family, made, day_start(day), day_start(day + 1)
        );
        SELECT pg_get_userbyid(relowner) INTO master FROM pg_class WHERE oid = family::regclass;
        IF master <> current_user AND pg_has_role(master, 'MEMBER') THEN
            EXECUTE format('ALTER TABLE %I OWNER TO %I', made, master);
        END IF;
    END LOOP;
    RETURN true;
EXCEPTION
    WHEN lock_not_available OR check_violation OR insufficient_privilege THEN RETURN false;
END
$$;
