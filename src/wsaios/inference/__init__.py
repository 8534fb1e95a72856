"""Models, from the backends that run them to the handlers that serve them."""
