"""How the commands of batches and workflows share a ledger: one owns it, and the others join it or wait."""
