-- Indexes that lead from a tenant or a handler to its shards, and from a shard to its tasks.
CREATE INDEX shard_by_tenant ON shard (tenant);
CREATE INDEX shard_by_handler ON shard (handler);
CREATE INDEX outcome_by_shard ON outcome (shard);
-- Ready tasks are in live_ready, and running ones are few. So a task that never waits costs no entry here.
CREATE INDEX live_waiting ON live (shard, state) WHERE state <> 2 AND state <> 3;
