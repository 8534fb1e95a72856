"""The servers of a model, for every backend: their addresses and keys, and failover between them."""
