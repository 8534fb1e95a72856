"""The formats of result files, and the input columns that they can keep."""
