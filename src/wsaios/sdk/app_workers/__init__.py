"""The workers of an application: copies of it that share the work of one ledger.

Each is two processes. The parent (`copy`) runs the application's `Scheduler`, as leader or standby. Its child
(`worker`) imports the application again and runs its functions. The parent passes on the child's messages (`relay`).
"""
