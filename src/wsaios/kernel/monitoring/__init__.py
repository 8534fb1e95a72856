"""Alerts, traces, and what needs an operator."""
