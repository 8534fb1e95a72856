"""Prometheus metrics, which need the extra ``metrics``, and OpenTelemetry traces, which need ``traces``."""
