"""Requests and the dispatcher that answers them, shared by every transport."""
