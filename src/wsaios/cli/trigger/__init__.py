"""The `wsaios trigger` commands."""
