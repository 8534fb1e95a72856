"""`Scheduler`, which owns a ledger and runs its work in the caller's process."""
