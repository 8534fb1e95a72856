"""``wsaios compare``."""
