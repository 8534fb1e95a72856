"""Triggers that start tasks, batches and runs on a schedule, an event or a state change.

Details of the design in docs/adr/0036:

- A trigger is stored as facts: its declaration, its progress and any queued firings. It is identified by its name. Its
  next firing time is not stored, but computed and kept in memory.
- An event or state change is committed with everything that it starts. Events wait in order until all listeners are
  ready, so none is partly delivered.
- A backfill puts past times into the same queue as other firings, marked so that they run one at a time.
- A new kind of target needs a class in `Start` (`kernel/workflows/trigger.py`), and a branch in
  `definitions/triggers/targets.py` and `scheduler/core/triggers/launch.py`.

The path of a firing:

1. `scheduler/service/workflows/triggers.py` takes a declaration, and `registry.py` stores it in the ledger.
2. `triggers.py` notices that a time has come, an event was emitted or a state key has changed.
3. `firing.py` applies the trigger's `overlap` policy: it starts the firing, queues it or skips it.
4. `launch.py` submits the task, batch or run in the commit that records the firing.
5. `history.py` records how that work ended, and `gaps.py` records the times that started nothing.

A backfill adds past times to the same queue (`queue_backfill` in `firing.py`). Don't confuse it with
`executor/limits/backfill.py`, which lets a small task start ahead of a blocked one.
"""
