"""Durable functions: their steps, waits, children and undos.

An event goes into a queue for its name, unless `questions.py` finds that it answers one particular open wait. It's then
stored under that wait's name. The leader also records what the waits for each event have shown, which tells it whether
a new wait may read the queue.

A child's parent may not be in the leader's memory. In that case the leader stores a *notice*, a reminder to load the
parent and wake it, in the commit that ends the child. If the leader crashes, the next one applies the notices that are
left.

When a function ends, another notice has the leader read its steps and cancel the children that it has left behind. That
is skipped if one call has stored all the steps, and both they and the function have succeeded.

Entering `context.on_cancel` sends an `AwaitStep` of the kind `undo`. The service validates the undo's task, and
`undos.py` stores it in the step. Leaving the block normally saves that step as closed. docs/adr/0084 explains the
design. The path of a cancellation (the call's side is in `engines/invoke/durable`):

1. Cancelling ends the task in one commit, like any other task. The same commit has a notice to cancel its children, and
   a `Cancellation` (`cancelled_functions.py`), which a new leader continues.
2. If the call is in memory, the engine cancels it, and `Journal._admit` lets no further step begin.
3. `engines/invoke/ending.py` waits for the steps that are still running. If an undo is open, `running.py` cancels them
   only after 30 seconds.
4. Once no call runs in or below the task, and the undos of its children have ended, `CancelledFunctions` concludes the
   cancellation. `undos.py` submits the open undos and marks their steps in one commit, so none is submitted twice.

If a function fails with open undos, `failed_functions.py` lists it and keeps it from being pruned. Cancelling it then
stores the same `Cancellation`, although the task stays failed.

A block that the function cancels itself needs nothing new from the leader. `open_blocks.py` waits for the block's
steps, runs the undo as an ordinary child before the next step, and then closes it.
"""
