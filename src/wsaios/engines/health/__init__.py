"""Active health checks, for schedulers and for the endpoints of models."""
