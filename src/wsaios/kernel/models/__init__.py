"""The kinds of model, cascades of two models, and how an answer is read."""
