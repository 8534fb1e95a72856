"""Prices, usage, and the accounts and quotas that bound it."""
