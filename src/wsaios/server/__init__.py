"""Composes a scheduler with its network protocols."""
