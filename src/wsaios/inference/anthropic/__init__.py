"""The ``anthropic`` backend: the openai backend, with each exchange translated to and from the Messages API."""
