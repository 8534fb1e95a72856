"""The executor decides which task starts next, given the ordering policy, free slots and limits.

Terms used in this package:

- shard: the tasks that share a lane, tenant, handler, batch, concurrency key and priority class.
- window: the first ready tasks of a shard, held in memory. Its head is the one that starts next.
- position: a task's (sort key, id). Smaller positions start first.
- parked: a window whose tasks cannot start for now, and which its lane therefore skips.
- call: one invocation of a handler, for one attempt or a micro-batch. A call takes one slot.
- row: one task of a window or of a micro-batch, also outside a batch.
- ref: the (task id, fence) that identifies an attempt.
- priority class: an index into `PRIORITY_CLASSES`; larger is more urgent. Class 0 is bulk.
- counter: the slot time that a tenant has used in a lane, divided by its weight. Fair sharing serves the lowest first.
- previous executor: that of a core that was discarded after a failed commit. The `inherit` methods take over from it.
"""
