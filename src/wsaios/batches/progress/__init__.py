"""Progress displays for terminals, logs and notebooks."""
