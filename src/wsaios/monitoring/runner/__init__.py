"""Connect the state machines of `wsaios.monitoring.alerts` to a running scheduler."""
