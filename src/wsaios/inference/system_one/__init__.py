"""The backend for decision models, which speak the System One protocol."""
