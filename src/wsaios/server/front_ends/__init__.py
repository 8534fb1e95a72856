"""Front ends: child processes of ``wsaios serve`` that take its HTTP connections. They hold no ledger and no limits."""
