"""Run a model in a worker process."""
