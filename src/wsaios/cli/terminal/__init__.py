"""Terminal output: streams, tables and progress."""
