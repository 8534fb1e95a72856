"""The ``wsaios loadtest`` command."""
