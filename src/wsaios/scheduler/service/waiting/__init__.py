"""Wait for work to finish, and load its results."""
