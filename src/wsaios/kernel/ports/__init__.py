"""Interfaces to ledgers, engines and components, and the messages that cross them."""
