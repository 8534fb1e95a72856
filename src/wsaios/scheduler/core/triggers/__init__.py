"""Triggers that start tasks, batches and runs on a schedule, an event or a state change."""
