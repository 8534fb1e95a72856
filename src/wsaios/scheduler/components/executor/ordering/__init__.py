"""In-memory queues that order ready and delayed tasks.

Details of the design in docs/adr/0031:

- The critical path is computed once per run, in O(V + E), under every policy, so that the policy can change.
  Recomputing it would mix old and new estimates. Its key counts from the run's acceptance; otherwise waiting steps
  would overtake steps with longer paths.
- The `mlfq` key is (t div S, level, t mod S) for the boost period S, which makes the boost a static key.
- A suspended call exists only in memory; ending and restarting it would write twice per quantum. It is charged at each
  suspension, so tenants share more than the first quantum.
- Preemptions of a process are counted in the task's history, so the count survives a restart.
- A tenant of a higher class that has used less goes first; otherwise an aged batch would run ahead of it as a whole.
"""
