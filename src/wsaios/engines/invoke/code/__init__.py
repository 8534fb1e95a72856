"""Import a handler's function, and take a digest of what it computes."""
