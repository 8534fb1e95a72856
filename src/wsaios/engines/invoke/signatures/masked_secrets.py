"""Keep a handler from taking the asterisks that pydantic writes for a secret for the secret itself."""

import sys
from functools import partial
from typing import Any, Final

from wsaios.engines.invoke.verdicts import GiveUp
from wsaios.kernel.codec.hints import has_secret
from wsaios.kernel.codec.library_values import is_secret
from wsaios.kernel.codec.records import fields_of
from wsaios.kernel.ports.engine import Attempt

_MASK: Final = b"**********"


class _MaskedSecret(GiveUp):
    kind = "InvalidInput"


def has_masked_secret(attempt: Attempt) -> bool:
    """Return whether a task's sender had a secret in its arguments. The row of a batch has no hints to say so."""
    return _MASK in attempt.payload and bool(attempt.batch or has_secret(attempt.hints))


def guard_secrets(value: Any, place: str = "") -> None:
    """Make `get_secret_value` raise for each masked secret in converted arguments."""
    if is_secret(value):
        if (mask := value.get_secret_value()) in (_MASK, _MASK.decode()):
            # Only this object changes, so it keeps the class that its annotation names.
            value.get_secret_value = partial(_read_masked, place, mask)
    elif isinstance(value, list | tuple | set | frozenset):
        for item in value:
            guard_secrets(item, place)
    elif isinstance(value, dict) and place:
        for item in value.values():
            guard_secrets(item, place)
    elif fields := value if isinstance(value, dict) else fields_of(value):
        for name, field in fields.items():
            guard_secrets(field, f"{place}.{name}" if place else name)


def _read_masked(place: str, mask: str | bytes) -> str | bytes:
    """Raise, unless pydantic itself reads the secret in order to hash it or to mask it again.

    Only the caller tells the two apart, because pydantic calls the same method without arguments. Raising for every
    caller would fail a handler that merely returns or logs a model whose secret it never reads. Returning a placeholder
    to every caller would let a handler go on without its secret.
    """
    caller = sys._getframe(1)  # noqa: SLF001  # documented
    if caller.f_globals.get("__name__", "").startswith("pydantic.") and caller.f_code.co_name != "__eq__":
        return mask
    raise _MaskedSecret(
        f"the secret {place} was masked when it was stored, so its value is lost; pass the secret's name, and "
        "read it inside the handler"
    )
