"""The ``wsaios plugin`` commands."""
