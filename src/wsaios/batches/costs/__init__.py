"""What a batch will cost, what it has cost, and which of its rows are already paid for."""
