"""Prometheus metrics, which need the extra ``metrics``."""
