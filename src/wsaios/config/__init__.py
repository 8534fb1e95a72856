"""The configuration file, ``wsaios.toml``: its sections as typed structs, and their validation."""
