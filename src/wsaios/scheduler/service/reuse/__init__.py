"""Finds the answers that other batches have for the rows of a batch."""
