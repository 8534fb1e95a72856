"""Ledger administration: health checks, backups, copies and pruning."""
