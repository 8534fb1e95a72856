"""What a running call asks for: durable steps, locks and subtasks."""
