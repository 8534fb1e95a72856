"""Detect what is unusual in durations, outcomes, resource use and time series."""
