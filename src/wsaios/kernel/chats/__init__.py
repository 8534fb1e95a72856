"""Stored chats: their turns, the records that hold them, and the history that a model reads."""
