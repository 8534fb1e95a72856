"""What the ledger stores about durable functions."""
