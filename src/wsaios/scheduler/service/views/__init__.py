"""Read-only views of the core, for code outside `scheduler`. Use them on the scheduler's event loop.

A loop has no core before it starts, and while it rebuilds the core after a failed commit.
"""
