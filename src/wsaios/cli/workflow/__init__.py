"""The `wsaios workflow` commands."""
