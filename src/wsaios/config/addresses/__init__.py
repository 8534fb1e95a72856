"""Parse and recognize the addresses of brokers and providers."""
