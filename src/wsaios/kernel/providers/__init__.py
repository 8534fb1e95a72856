"""Providers' batches, outages and failed calls."""
