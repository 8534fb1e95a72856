"""The core's in-memory state and the commit under construction."""
