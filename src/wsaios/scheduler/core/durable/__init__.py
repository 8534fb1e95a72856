"""Durable functions: their steps, waits, children and undos."""
