"""Try a batch on random rows, and compare its answers with the right ones."""
