"""The handlers and models that a process can call, their descriptions, and the plugins that add to them."""
