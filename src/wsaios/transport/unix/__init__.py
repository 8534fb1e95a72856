"""Transport over a Unix socket beside a SQLite ledger."""
