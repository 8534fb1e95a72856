"""Invocation of handlers, shared by all lanes: arguments, context and outcomes."""
