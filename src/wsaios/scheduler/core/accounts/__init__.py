"""Accounts: one budget for a piece of work and all that it starts. See docs/adr/0068."""
