"""What a handler can be called with."""

from collections.abc import Mapping
from typing import Protocol

from wsaios.kernel.errors import InvalidInput


class HandlerSignature(Protocol):
    """A handler by the names of its arguments: those without a default, and all that it takes (None: any)."""

    @property
    def name(self) -> str:
        """What it is called."""

    @property
    def required(self) -> tuple[str, ...]:
        """What must be given."""

    @property
    def accepts(self) -> frozenset[str] | None:
        """What may be given."""


def check_names(given: Mapping[str, object], handler: HandlerSignature) -> None:
    """Compare arguments by name with what a handler takes.

    Raises:
        InvalidInput: one that it requires is missing, or it does not take one that is given.
    """
    for required in handler.required:
        if required not in given:
            raise InvalidInput("arguments", f"handler {handler.name!r} needs {required!r}, which is missing")
    accepts = handler.accepts
    # With all that it requires and no more there is nothing to look at.
    if accepts is not None and len(given) != len(handler.required) and not given.keys() <= accepts:
        odd = min(given.keys() - accepts)
        known = ", ".join(sorted(accepts)) or "none"
        raise InvalidInput("arguments", f"handler {handler.name!r} has no argument {odd!r}; it takes {known}")
