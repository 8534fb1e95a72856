"""Models as handlers: declare them, find them by name, load them once and call them."""
