"""What a durable function does as the turn of a chat."""
