"""The `wsaios batch` commands."""
