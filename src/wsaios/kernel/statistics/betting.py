"""The arithmetic of a "test by betting" (Waudby-Smith and Ramdas, arXiv 2010.09686).

The hypothesis is that values of 0 or more have a mean of at most some limit. A notional wealth starts at 1, and part
of it is staked on each value exceeding that limit. If the hypothesis is true, the wealth is not expected to grow. So it
is rejected when the wealth reaches 1 / (1 − confidence), and that is valid whenever and however often one looks.
"""

from math import log
from typing import Final

MAX_RISK: Final = 0.75
"""The largest share of the wealth that one value may cost. A stake must not exceed this divided by the limit."""


def log_goal(confidence: float) -> float:
    """Return the logarithm of the wealth at which the hypothesis is rejected."""
    return -log(1 - confidence)


def log_gain(value: float, limit: float, stake: float) -> float:
    """Return the logarithm of the factor by which a value changes the wealth. The stake must not depend on it."""
    return log(1 + stake * (value - limit))
