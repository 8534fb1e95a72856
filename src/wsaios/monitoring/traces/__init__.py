"""OpenTelemetry traces. Only `export` imports the library."""
