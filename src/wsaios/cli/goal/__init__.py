"""``wsaios goal``."""
