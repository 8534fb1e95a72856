"""The tables of ``wsaios.toml``, as typed structs."""
