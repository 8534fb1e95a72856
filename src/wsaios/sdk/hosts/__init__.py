"""The hosts that run a batch on a `Scheduler`, in this process or through a client."""
