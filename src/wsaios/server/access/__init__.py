"""Access control for network requests: identity, role, tenant and quota. It knows nothing of HTTP or gRPC."""
