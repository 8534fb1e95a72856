"""Choose the values that tell one run of an agent from the other runs of its loop."""

from contextlib import suppress
from itertools import islice
from typing import Any, Final
from uuid import UUID

from pydantic_ai import RunContext

from wsaios.kernel.codec.records import fields_of

_MAX_DEPTH: Final = 3
_MAX_FIELDS: Final = 50


def identifying_inputs(run: RunContext[Any]) -> list[object]:
    """Return the prompt, and the strings, integers and UUIDs in `deps` and in its nested records and dicts."""
    return [*prompt_parts(run), *_identifiers(run.deps, _MAX_DEPTH)]


def prompt_parts(run: RunContext[Any]) -> list[object]:
    """Return the texts and files in the user's prompt."""
    return [run.prompt] if isinstance(run.prompt, str) else list(run.prompt or ())


def _identifiers(value: object, depth: int) -> list[object]:
    if isinstance(value, str | int | UUID):
        return [value]
    if depth > 0:
        with suppress(Exception):  # the value's class is user code
            fields = value if isinstance(value, dict) else fields_of(value) or {}
            return [part for field in islice(fields.values(), _MAX_FIELDS) for part in _identifiers(field, depth - 1)]
    return []
