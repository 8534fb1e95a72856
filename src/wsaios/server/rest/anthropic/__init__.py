"""Anthropic's Messages API. A request is translated to a chat where it enters, and its answer where it leaves."""
