"""The values with which the core has a classifier fitted on the vectors of a batch's rows."""

from typing import Final, NamedTuple

import msgspec

EARLIER_LAYERS: Final = "earlier_layers"
"""The parameter that asks a model to follow its vector with the means of its earlier layers."""
MAX_WORD_CHARS: Final = 5000
"""A classifier that learns from words reads so many characters of a text."""


class Prediction(NamedTuple):
    """A classifier's label for a row.

    `margin` is the gap between its two highest probabilities, and `chance` is the probability of the sought labels.
    """

    label: str
    margin: float
    chance: float = 0.0


class Fit(msgspec.Struct):
    """The core's request to fit a classifier and apply it. Rows are task ids; those without a vector are left out.

    Attributes:
        handler: The embedding model, whose vectors are in the index of answers.
        labels: The training rows, with their labels.
        rows: The rows to predict.
        checked: The training rows to predict too, each by a classifier that was fitted without it.
        sought: The labels for which training looks for more rows.
        earlier_layers: How many means of earlier layers follow each vector.
        predictions: None until the core has the result.
    """

    batch: int
    handler: str
    labels: dict[int, str]
    rows: list[int]
    checked: list[int] = []
    sought: list[str] = []
    predictions: dict[int, Prediction] | None = None
    earlier_layers: int = 0
