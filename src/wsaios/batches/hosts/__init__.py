"""Submit a planned batch to the scheduler that hosts it, and follow it."""
