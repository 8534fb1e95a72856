"""Deterministic in-memory clock, ledger and engine for tests, and the trace replay behind `wsaios simulate`."""
