"""Generate load on a running service, and report how it responds."""
