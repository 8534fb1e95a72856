"""Takes tasks, runs and events from an MQTT broker, and maps them onto requests."""
