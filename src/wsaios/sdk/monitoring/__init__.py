"""Connect the state machines of `wsaios.monitor` to a running scheduler."""
