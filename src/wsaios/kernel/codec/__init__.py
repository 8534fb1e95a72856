"""Validation and encoding of JSON values and text."""
