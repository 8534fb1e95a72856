"""Durable agents: the implementation of `wsaios.clients`, and what the integrations of agent libraries share."""
