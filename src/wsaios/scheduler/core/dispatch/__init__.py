"""Selection of the tasks that start next.

If you're debugging a task that won't start, look at `DispatchCycle` (`cycle.py`). In each step of the core, it visits
every lane that isn't paused, and repeats the following until the lane is full:

1. `LaneFiller` chooses the window whose first task is next in order.
2. `Filters.check` (`filters.py`) returns a `FilterResult`: how many tasks may start or, if none may, a `Parked` reason.
3. If none may, `Parking.admit` parks the window. Its tasks stay ready, and the lane skips it until it is unparked.
4. Otherwise `Starter` dispatches the calls, and reserves their slots and limits.

These checks can park a window:

- The cap of a batch, run, goal or task that started it: `AccountChain.rows_allowed`. `AccountChain.run` unparks it.
- Its batch's cap, or its tenant's quota: `Caps.rows_allowed`. `Caps.run` unparks it.
- A limit on running calls, resources or rates: `LimitArbiter.rows`. `Parking.wake_for_limits` unparks it.
- Its concurrency key: `Parking.room_of_key`. `Parking.wake_key` unparks it.

Both cap checks use `CapAccount.rows_allowed` (`cap_account.py`), which adds up what has been spent and what is reserved
for running calls. `InputSizes` (`input_sizes.py`) then reads the first tasks' arguments, and adds what their prompts
have beyond the average. If the cap is only full because of reservations, the window is checked again in every step,
since those calls may turn out cheaper than expected. Once actual spending reaches the cap, unparking isn't enough:

- At the cap of the row's own batch, `Caps._check_batch` pauses the batch when its running calls have ended. It needs a
  higher cap, and then `resume`.
- At the cap of an unfinished batch or run above it, `AccountChain._pause` pauses that work until it has a higher cap.
- At the cap of a task, a goal or finished work above it, `AccountChain._fail` fails the task with `MaxCostReached`, or
  stops its batch. Only a durable function that has begun may go on.
"""
