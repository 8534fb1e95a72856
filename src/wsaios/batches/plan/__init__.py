"""Check a batch's options and its whole input, before anything is created."""
