"""The local engine: runs coroutines on the event loop, and plain functions in threads or worker processes."""
