"""Validation of argument names against a handler's signature."""

from collections.abc import Mapping
from typing import Any, NamedTuple, Protocol

from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.tasks.task import HandlerSpec


class Argument(NamedTuple):
    """An argument of a handler. The annotation is `Any` if it has none."""

    name: str
    annotation: Any
    required: bool


class HandlerSignature(Protocol):
    """The name of a handler and the names of its arguments."""

    @property
    def name(self) -> str:
        """The handler's name."""

    @property
    def required(self) -> tuple[str, ...]:
        """The arguments that have no default."""

    @property
    def accepts(self) -> frozenset[str] | None:
        """All arguments that the handler accepts, or None if it accepts any."""


def check_names(given: Mapping[str, object], handler: HandlerSignature) -> None:
    """Check the names of the given arguments against a handler's signature, or that of any of its live versions.

    Raises:
        InvalidInput: a required argument is missing, or the handler does not accept a given one.
    """
    for required in handler.required:
        if required not in given:
            if _fits_another_version(given, handler):
                return
            raise InvalidInput("arguments", f"handler {handler.name!r} needs {required!r}, which is missing")
    accepts = handler.accepts
    # If exactly the required arguments are given, the subset check can be skipped.
    if accepts is not None and len(given) != len(handler.required) and not given.keys() <= accepts:
        if _fits_another_version(given, handler):
            return
        unknown = min(given.keys() - accepts)
        known = ", ".join(sorted(accepts)) or "none"
        raise InvalidInput("arguments", f"handler {handler.name!r} has no argument {unknown!r}; it takes {known}")


def _fits_another_version(given: Mapping[str, object], handler: HandlerSignature) -> bool:
    return isinstance(handler, HandlerSpec) and any(version.takes(given.keys()) for version in handler.versions)
