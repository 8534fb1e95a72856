"""Tasks, and the values that decide when they run."""
