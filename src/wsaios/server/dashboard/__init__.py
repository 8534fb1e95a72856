"""The dashboard: static files that use the REST API from a browser."""
