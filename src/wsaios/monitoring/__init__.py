"""Metrics, traces, alerts, anomaly detection and load tests."""
