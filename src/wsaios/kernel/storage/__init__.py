"""The general forms in which the ledger stores data."""
