"""The PostgreSQL implementation of the `Ledger` port. Its driver is optional, so this file imports nothing."""
