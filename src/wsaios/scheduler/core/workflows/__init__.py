"""Execution of workflow runs.

Details of the design in docs/adr/0035:

- A `foreach` list is stored, because iteration over a map has no stable order.
- The core evaluates expressions and event filters for about 10 ms per `Core.step`, so that large runs cannot stall it.
  The budget is counted in cost, not time, to stay deterministic.
- Recent results are cached (64 KiB each, 32 MiB in total); others are queried with the commit.
- After a failure, running steps finish, so a retry need not repeat them. A retry reruns only failed items. A step's
  task cannot be replayed alone.
- A published name is one fact with versions and percentages, so a rollback and a canary are the same operation.
- Outcomes are kept as long as their run. An unreadable run blocks no others and can be cancelled.
"""
