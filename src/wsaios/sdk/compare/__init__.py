"""Comparisons of models and prompts on random rows of an input."""
