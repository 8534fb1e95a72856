"""Metrics in the Prometheus format. Needs the extra ``metrics``."""
