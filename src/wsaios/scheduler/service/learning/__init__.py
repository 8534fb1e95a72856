"""Fit the classifiers of cascades whose cheap model is an embedding model."""
