-- The accounts with a cap that a shard's tasks spend from, joined by spaces (kernel/accounts.py).
ALTER TABLE shard ADD COLUMN accounts text NOT NULL DEFAULT '';

-- The unfinished durable functions and their children, which the next owner gives accounts
-- (scheduler/core/accounts/upgrade.py).
INSERT INTO fact (component, key, value, version, changed_us)
SELECT 'accounts', 'upgrade', json_agg(id), 1, (SELECT clock_us FROM owner) FROM live
-- The operator -> refuses a document that has an escaped NUL anywhere.
WHERE json_typeof(replace(body::text, E'\\u0000', E'\\u0020')::json -> 26) = 'array'
HAVING count(*) > 0;
