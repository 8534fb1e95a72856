"""Read the variables that a function has captured."""

from contextlib import suppress
from typing import Any


def closure_of(function: Any) -> dict[str, Any]:
    """Return the captured variables that have a value, in the order of the function's code. Digests rely on it."""
    variables = {}
    if cells := getattr(function, "__closure__", None):
        for name, cell in zip(function.__code__.co_freevars, cells, strict=True):
            with suppress(ValueError):  # the variable has no value yet
                variables[name] = cell.cell_contents
    return variables
