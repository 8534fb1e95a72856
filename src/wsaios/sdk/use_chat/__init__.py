"""Serve a stored chat to a page that is built on ``useChat``, of the Vercel AI SDK."""

from wsaios.sdk.use_chat.web import use_chat

__all__ = ["use_chat"]
