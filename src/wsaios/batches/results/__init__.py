"""Read and grade the rows of a batch, and lay them out as files."""
