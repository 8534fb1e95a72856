"""Interpretation of the errors that HTTP and model clients raise, without importing those clients."""
