"""Accept ordinary option values without typer's validators.

Typer 0.29 imports pydantic and builds a validator for every option, given or not, which takes a fifth of a short
command's time. A value that is not plainly valid still goes to typer, and so does everything in versions that work
otherwise.
"""

import re
from collections.abc import Callable
from functools import cache, partial
from typing import Any, Final

import typer.core

_NUMBERS: Final = {int: re.compile(r"[0-9]{1,15}"), float: re.compile(r"[0-9]{1,15}(\.[0-9]{1,15})?")}
_SURROGATE: Final = re.compile("[\ud800-\udfff]")


def accept_plain_values() -> None:
    """Make typer use the shortcut for the rest of this process."""
    build = vars(typer.core).get("build_runtime_param")
    if build is not None:
        vars(typer.core)["build_runtime_param"] = partial(_Shortcut, build)


class _Shortcut:
    """Stands in for the validator of one parameter, and builds the real one only if it is needed."""

    def __init__(self, build: Callable[..., Any], described: Any, *others: Any, **named: Any) -> None:
        self._kind = getattr(described, "annotation", None)
        self._info: Any = getattr(described, "parameter_info", None)
        self._validator = cache(partial(build, described, *others, **named))

    def coerce(self, value: Any, *others: Any, **named: Any) -> Any:
        """Return the value as the parameter's type, or raise typer's error."""
        kind = self._kind
        if self._info is not None and self._info.parser is None:
            if value is None and kind in (str, bool, int, float, list[str]):
                return () if kind == list[str] else None
            if kind is str and _is_text(value):
                return value
            if kind == list[str] and isinstance(value, list | tuple) and all(map(_is_text, value)):
                return list(value)
            if kind in (int, float) and _NUMBERS[kind].fullmatch(str(value)) and self._in_range(kind(value)):
                return kind(value)
        return self._validator().coerce(value, *others, **named)

    def _in_range(self, number: float) -> bool:
        least, most = self._info.min, self._info.max
        return (least is None or number >= least) and (most is None or number <= most)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._validator(), name)


def _is_text(value: object) -> bool:
    """Return whether a value is a string without the surrogates that stand for undecodable bytes."""
    return isinstance(value, str) and not _SURROGATE.search(value)
