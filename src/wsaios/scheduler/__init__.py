"""The scheduler: a pure core, the runtime that drives it, and the service that callers use."""
