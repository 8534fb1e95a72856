"""The Python API: `Scheduler`, clients, `map`, `compare`, workers and maintenance."""
