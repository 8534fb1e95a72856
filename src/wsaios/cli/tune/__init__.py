"""``wsaios tune``."""
