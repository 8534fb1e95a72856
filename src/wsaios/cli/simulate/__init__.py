"""The `wsaios simulate` command."""
