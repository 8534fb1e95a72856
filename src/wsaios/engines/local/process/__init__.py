"""The process lane: the scheduler's side of the pipes, and the code that runs in the worker processes."""
