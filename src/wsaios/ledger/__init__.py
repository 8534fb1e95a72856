"""SQLite and PostgreSQL implementations of the `Ledger` port."""
