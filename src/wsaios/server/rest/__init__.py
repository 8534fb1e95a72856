"""The REST API: HTTP routes mapped onto requests."""
