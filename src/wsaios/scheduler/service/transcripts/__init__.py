"""Reading the transcript of a durable function from its steps and its kept requests."""
