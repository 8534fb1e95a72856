"""The read-only views and figures that interfaces show."""
