"""Scheduling: the components, a pure core, the runtime that drives it, and the requests that it answers."""
