"""``wsaios config``."""
