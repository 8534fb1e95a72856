"""The workers that ``wsaios work --app`` starts: copies of an application, which share the work of one ledger.

Each is two processes. The parent (`copy`) runs the application's `Scheduler`, as leader or standby. Its child
(`worker`) imports the application again and runs its functions. The parent passes on the child's messages (`relay`).
"""
