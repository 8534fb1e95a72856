"""The pure scheduler core: it takes events and the time, and returns a commit and its effects."""
