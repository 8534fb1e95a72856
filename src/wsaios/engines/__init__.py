"""Engines run attempts. Each engine is an adapter of the `Engine` port."""
