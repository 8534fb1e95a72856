"""`map`: run the rows of a DataFrame, a list or a file as a batch, and return them with their results."""
