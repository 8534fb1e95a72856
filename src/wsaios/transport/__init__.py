"""Transports that carry requests from clients to the scheduler that owns a ledger."""
