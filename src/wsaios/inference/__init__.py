"""Models that run in the scheduler's process, each as a batched handler."""
