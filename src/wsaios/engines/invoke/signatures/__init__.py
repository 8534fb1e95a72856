"""A handler's annotations, and the checks of the arguments that are sent to it."""
