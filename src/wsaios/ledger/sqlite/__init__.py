"""The SQLite implementation of the `Ledger` port."""

from wsaios.ledger.sqlite.ledger import SqliteLedger

__all__ = ["SqliteLedger"]
