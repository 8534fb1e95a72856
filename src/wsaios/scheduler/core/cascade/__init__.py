"""Cascades: batches in which a cheap model answers first, and an expensive model gets the remaining rows.

A cascade has these phases:

- ``starting``: all rows are *held*, which means that they are pending and may not call either model.
- ``pilot``: both models answer a few rows, to estimate whether the cheap model will save money. If not, the next two
  phases are skipped.
- ``scoring``: the cheap model answers all other rows. The score of an answer is its log probability.
- ``sampling``: the expensive model answers a random sample, to find the lowest score that is good enough. With a target
  for recall, it first answers rows to which the cheap model has given that label.
- ``decided``: rows with such a score keep the cheap answer, and the others go to the expensive model.

If the cheap model is an embedding model, the pilot only checks that it works, and is followed by ``learning``: the
expensive model answers the training rows of a classifier. In ``scoring``, that classifier gives each other row its
answer, and its margin as the score.
"""
