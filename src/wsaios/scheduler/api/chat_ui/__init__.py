"""A stored chat in the protocol of ``useChat``, of the Vercel AI SDK, for `use_chat` and for the service."""
