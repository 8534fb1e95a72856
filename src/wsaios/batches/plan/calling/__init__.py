"""Find and register the handlers and models that a batch calls."""
