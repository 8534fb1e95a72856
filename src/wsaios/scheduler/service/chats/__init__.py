"""Chats: sending messages, stopping turns, and reading and deleting what is stored."""
