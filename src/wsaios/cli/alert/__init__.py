"""``wsaios alert``."""
