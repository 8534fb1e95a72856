"""Forecast with a trained LSTM. A step takes well under a millisecond in plain Python, so only training needs torch."""

import math
from operator import mul
from typing import Final

import msgspec

_MAX_INPUT: Final = 20.0


class Weights(msgspec.Struct, frozen=True):
    """One LSTM layer and a linear output, for values standardised by `mean` and `scale`.

    Attributes:
        gates: The rows of the input, forget, cell and output gates, each over the inputs, the hidden state and 1.
        output: Over the hidden state and 1.
    """

    mean: float
    scale: float
    season: int
    gates: list[list[float]]
    output: list[float]


def inputs_of(standardised: float, step: int, season: int) -> list[float]:
    """Return the network's inputs: a value and, if there is a season, its phase."""
    bounded = max(-_MAX_INPUT, min(standardised, _MAX_INPUT))
    if not season:
        return [bounded]
    angle = math.tau * step / season
    return [bounded, math.sin(angle), math.cos(angle)]


class Lstm:
    """A forecaster whose next value has the number `step`, counted from the first value that it was trained on."""

    def __init__(self, weights: Weights, step: int = 0) -> None:
        self._weights = weights
        self._step = step
        self._hidden = [0.0] * (len(weights.output) - 1)
        self._cell = list(self._hidden)

    def forecast(self) -> float:
        """Return the expected next value."""
        weights = self._weights
        standardised: float = sum(map(mul, weights.output, [*self._hidden, 1.0], strict=True))
        return weights.mean + weights.scale * standardised

    def learn(self, value: float) -> None:
        """Advance the network's state by one step. Its weights do not change."""
        weights = self._weights
        size = len(self._hidden)
        given = [*inputs_of((value - weights.mean) / weights.scale, self._step, weights.season), *self._hidden, 1.0]
        sums = [sum(map(mul, row, given, strict=True)) for row in weights.gates]
        for unit in range(size):
            admit, keep, new, emit = sums[unit::size]
            self._cell[unit] = _sigmoid(keep) * self._cell[unit] + _sigmoid(admit) * math.tanh(new)
            self._hidden[unit] = _sigmoid(emit) * math.tanh(self._cell[unit])
        self._step += 1


def _sigmoid(value: float) -> float:
    return 0.5 + 0.5 * math.tanh(value / 2)
