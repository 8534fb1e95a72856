"""Transport through the intake table of a PostgreSQL ledger."""
