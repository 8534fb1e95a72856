"""Erasing a tenant, a task or a chat."""
