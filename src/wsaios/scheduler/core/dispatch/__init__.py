"""Selection of the tasks that start next."""
