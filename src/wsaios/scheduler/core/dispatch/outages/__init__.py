"""Tell a provider's outage from bad rows, and hold or stop the work that it affects."""
