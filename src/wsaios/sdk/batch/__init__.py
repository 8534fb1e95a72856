"""Batch runs from an input file to result files."""
