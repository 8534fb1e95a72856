"""The trace replay behind `wsaios simulate` and `wsaios tune`."""
