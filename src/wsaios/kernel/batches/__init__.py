"""What the ledger stores about batches and their answers."""
