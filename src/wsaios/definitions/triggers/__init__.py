"""Trigger declarations: validation, schedules and targets."""
