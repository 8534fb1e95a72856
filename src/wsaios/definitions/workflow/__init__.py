"""Parsing, validation and ordering of workflow definitions. Nothing here reads files or runs steps."""
