"""The implementation for Windows."""
