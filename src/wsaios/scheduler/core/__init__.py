"""The scheduler's core: it takes events and the time, and returns a commit and its effects. It does no I/O.

The docstrings in this package use these terms, besides those in docs/reference/glossary.md:

- A *window* holds the first ready tasks of one shard in memory. The others stay in the ledger until it is refilled. Its
  *head* is its first task.
- A window is *parked* while none of its tasks can start. `parked` holds the reason, and dispatch skips the window until
  it is unparked.
- A *query* is sent to the ledger together with a commit. Its *answer* arrives in a later step.
- A batch is *sealed* when its upload is complete. Until then its rows are *staged*, and cannot start.
- A *sweep* is a cancel or a replay of many tasks, which is carried out in chunks.
- A *suspect* is a task that was running during several crashes of the scheduler, and may have caused them.
"""
