"""The confidence interval of a share."""

from math import sqrt
from statistics import NormalDist


def wilson_interval(correct: int, rows: int, confidence: float = 0.95) -> tuple[float, float]:
    """Return Wilson's score interval for a share. Unlike the normal approximation, it also holds near 0 and 1."""
    z = NormalDist().inv_cdf((1 + confidence) / 2)
    middle = correct + z * z / 2
    half = z * sqrt(correct * (rows - correct) / rows + z * z / 4)
    low, high = ((middle + sign * half) / (rows + z * z) for sign in (-1, 1))
    return low if correct else 0.0, high if correct < rows else 1.0
