"""Builds a working scheduler from a ledger URL and settings; the only package that knows every adapter."""
