"""Submit a planned batch to a scheduler and follow it, and share a ledger between runs."""
