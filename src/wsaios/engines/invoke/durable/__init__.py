"""The side of durable functions that runs in the call."""
