"""Clients that use a ledger from another process."""
