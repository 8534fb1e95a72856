"""Hash the arguments of a step, so that a later start of the function can compare them. The hashes are stored."""

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from hashlib import blake2b
from itertools import islice
from pathlib import PurePath
from types import FunctionType, MethodType
from typing import Final, NamedTuple
from uuid import UUID

import msgspec

from wsaios.engines.invoke.code.closures import closure_of
from wsaios.engines.invoke.durable.replay.set_order import canonical_json, with_sorted_sets
from wsaios.kernel.codec.library_values import is_pydantic_model, to_builtin
from wsaios.kernel.codec.records import fields_of

_MAX_FIELDS: Final = 50


def _stand_in(value: object) -> object:
    with suppress(Exception):
        plain = to_builtin(value)
        return with_sorted_sets(plain, value) if is_pydantic_model(type(value)) else plain
    return type(value).__name__


_encode: Final = msgspec.json.Encoder(enc_hook=_stand_in, order="deterministic").encode
_encode_unordered: Final = msgspec.json.Encoder(enc_hook=_stand_in).encode


def _encode_any_keys(value: object) -> bytes:
    """Like `_encode`, which refuses a dict whose keys are not text."""
    return canonical_json(with_sorted_sets(msgspec.json.decode(_encode_unordered(value)), value))


class Digests(NamedTuple):
    """The two hashes of a step, as in `StepRecord`. They are empty if its arguments are unknown."""

    arguments: str = ""
    fingerprint: str = ""


def digest_of(values: Iterable[object], task_id: str) -> str:
    """Return a hash of some values."""
    return _hash(_encoded(value, task_id) for value in values)


def digests_of(
    positional: Sequence[object], named: Mapping[str, object], task_id: str, bound: Iterable[object] = ()
) -> Digests:
    """Hash explicit arguments. Only `Digests.arguments` covers the `bound` values, and the order of the named ones."""
    by_position = [_encoded(value, task_id) for value in positional]
    by_name = {name: _encoded(value, task_id) for name, value in named.items()}
    implicit = [_encoded(value, task_id) for value in bound]

    def in_full(data: bytes, value: object) -> bytes:
        # Stored hashes of `arguments` leave out what `_encode` refuses, so only the fingerprint can cover it.
        return data or _encoded(value, task_id, _encode_any_keys)

    labelled = [_encode(name) + in_full(by_name[name], named[name]) for name in sorted(named)]
    fingerprint = _hash([*map(in_full, by_position, positional, strict=True), *labelled])
    return Digests(_hash([*implicit, *by_position, *by_name.values()]), fingerprint)


def digests_of_step(function: object, args: Sequence[object], kwargs: Mapping[str, object], task_id: str) -> Digests:
    """Hash the arguments of a plain step. Those of a `partial` are explicit too."""
    digests = digests_of(args, kwargs, task_id, _bound_to(function))
    if not isinstance(function, partial):
        return digests
    explicit = digests_of([*function.args, *args], {**function.keywords, **kwargs}, task_id)
    return Digests(digests.arguments, explicit.fingerprint)


def _encoded(value: object, task_id: str, encode: Callable[[object], bytes] = _encode) -> bytes:
    """Return an argument as JSON, without the task's idempotency keys, because those do not move with an item."""
    try:
        data = encode(value)
    except Exception:  # noqa: BLE001  # arguments need not be JSON
        return b""
    # Most arguments hold no key, and then the pattern need not be compiled.
    if task_id.encode() in data:
        data = re.sub(f"{task_id}-[0-9a-f]{{16}}".encode(), b"", data)
    return data + b","


def _hash(parts: Iterable[bytes]) -> str:
    return blake2b(b"".join(parts), digest_size=8).hexdigest()


def _bound_to(function: object) -> list[object]:
    """Return the values that a step's function has without being passed them, as in ``lambda: mail(person)``.

    Of an object, only its text fields count. The rest may be large, or be counters that the steps themselves change.
    """
    if isinstance(function, partial):
        return [*function.args, *function.keywords.values(), *_bound_to(function.func)]
    if isinstance(function, MethodType):
        return _texts(function.__self__)
    if not isinstance(function, FunctionType):
        return []
    values = [*(function.__defaults__ or ()), *closure_of(function).values()]
    # A lambda cannot assign to a variable, so a number that it uses is not a counter of its own.
    scalars = (str, int, UUID, PurePath) if function.__name__ == "<lambda>" else (str, UUID, PurePath)
    return [value if isinstance(value, scalars) else _texts(value) for value in values]


def _texts(value: object) -> list[object]:
    with suppress(Exception):  # the value's class is user code
        fields = value if isinstance(value, dict) else fields_of(value) or {}
        return [field for field in islice(fields.values(), _MAX_FIELDS) if isinstance(field, str)]
    return []
