"""Find, follow, read and delete batches."""
