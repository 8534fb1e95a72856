"""Changing the configuration of a scheduler or worker while it runs."""
