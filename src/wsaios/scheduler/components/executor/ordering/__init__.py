"""In-memory queues that order ready and delayed tasks."""
