"""The commands that run until they are stopped: ``serve``, ``work`` and ``worker``."""
