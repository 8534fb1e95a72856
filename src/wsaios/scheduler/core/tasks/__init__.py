"""The life cycle of tasks and batches, from admission to outcome."""
