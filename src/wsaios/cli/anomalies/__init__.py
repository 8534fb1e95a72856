"""The ``wsaios anomalies`` command."""
