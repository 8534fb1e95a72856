"""Concurrency, rate and resource limits."""
