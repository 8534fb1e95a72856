"""Ray as a transport for remote lanes: each worker is an actor, and a driver process relays its messages."""
