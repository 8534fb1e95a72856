-- The accounts with a cap that a shard's tasks spend from, joined by spaces (kernel/accounts.py).
ALTER TABLE shard ADD COLUMN accounts TEXT NOT NULL DEFAULT '';

-- The unfinished durable functions and their children, which the next owner gives accounts
-- (scheduler/core/accounts/upgrade.py).
INSERT INTO fact (component, key, value, version, changed_us)
SELECT 'accounts', 'upgrade', ids, 1, (SELECT clock_us FROM owner) FROM (
    SELECT json_group_array(id) AS ids FROM live WHERE json_type(body, '$[26]') = 'array'
) WHERE ids <> '[]';
