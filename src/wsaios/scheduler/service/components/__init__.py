"""Goals, the state and the relations, for other processes."""
