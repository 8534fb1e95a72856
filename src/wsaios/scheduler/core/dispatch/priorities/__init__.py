"""Change the order of work that is already waiting or running."""
