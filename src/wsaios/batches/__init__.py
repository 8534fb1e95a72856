"""Batches from their input to their results: plan, estimate, run, grade and write them."""
