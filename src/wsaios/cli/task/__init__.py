"""``wsaios task``: inspect and control tasks."""
