"""In-memory queues that order ready and delayed tasks.

A `ShardWindow` sorts the first ready tasks of a shard. A `LaneQueue` orders the windows of one lane, in heaps of
`Heads`, by priority class and by the tenants' `TenantShares`. A `TimerWindow` holds the tasks that wait for a time.

Details of the design in docs/adr/0031:

- A workflow's critical path is computed once per run, in O(V + E), under every policy, so that the policy can change.
  Recomputing it would mix old and new estimates. A step's sort key counts from the run's acceptance; otherwise
  waiting steps would overtake steps with longer paths.
- The `mlfq` policy moves all calls back to the top level once per period S. Its sort key at time t is
  (t div S, level, t mod S), which has that effect without changing any key.
- A suspended call exists only in memory; ending and restarting it would write twice per time quantum. Its tenant is
  charged at each suspension, so that fair share also covers the quanta after the first.
- Preemptions of a process are counted in the task's history, so the count survives a restart.
- A tenant of a higher class that has used less slot time goes first. Otherwise all rows of a batch that has waited
  long would run ahead of it.
"""
