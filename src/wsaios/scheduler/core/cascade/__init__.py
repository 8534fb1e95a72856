"""Batches in which a cheap model answers first, and a sample decides which of its answers are kept."""
