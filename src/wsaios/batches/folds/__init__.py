"""The option ``folds``: grade a model on its own examples, by cross-validation."""
