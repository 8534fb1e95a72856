"""Digests of the state of libraries' objects that a function uses, such as a fitted model or a template.

A script may have loaded these from files before anything watched it. The state is what `pickle` would store, so an
object that can't be pickled, such as a connection, has none. Nothing is ever unpickled.
"""

import hashlib
import pickle
import sys
import weakref
from collections.abc import Sequence
from random import Random
from types import CodeType, FunctionType, ModuleType, SimpleNamespace
from typing import Any, Final

from wsaios.engines.invoke.code.data_content import is_of_library, sample_of

_before_use: Final[dict[tuple[int, str], str]] = {}
"""By an object's id and the digest with which a function has left it, the digest that it had before."""


class ObjectStates:
    """The state of some objects, without what functions have done to them, such as filling a cache.

    Attributes:
        digests: That of each object; empty for one without a state.
    """

    def __init__(self, objects: Sequence[object]) -> None:
        self._objects = objects
        present = [(id(value), _state_digest(value)) for value in objects]
        self.digests = [_before_use.get((identity, digest), digest) for identity, digest in present]

    def ignore_changes(self) -> None:
        """Let the present state count as the one that this began with. Call it when the function has run."""
        for value, before in zip(self._objects, self.digests, strict=True):
            if (digest := _state_digest(value)) != before:
                _before_use[id(value), digest] = before


def _state_digest(value: object) -> str:
    # What a library has made for itself, such as `os.environ`, wasn't loaded by the script.
    if any(own is value for own in list(getattr(sys.modules.get(type(value).__module__), "__dict__", {}).values())):
        return ""
    digest = hashlib.sha256()
    try:
        _StatePickler(SimpleNamespace(write=digest.update), pickle.HIGHEST_PROTOCOL).dump(value)
    except Exception:  # noqa: BLE001  # an object may refuse with any error
        return ""
    return digest.hexdigest()


class _StatePickler(pickle.Pickler):
    """Writes the same bytes in every process, and also takes what a compiled template consists of."""

    def persistent_id(self, obj: Any) -> object:
        """Replace a set, whose order differs between processes."""
        return sorted(obj, key=repr) if type(obj) in {set, frozenset} else None

    def reducer_override(self, obj: Any) -> Any:
        """Replace what `pickle` refuses, and what it would write differently in each process."""
        state: tuple[object, ...]
        if isinstance(obj, FunctionType):
            # A function that has no module was compiled from a text, as a template's is.
            state = obj.__qualname__, obj.__module__ or obj.__code__
        elif isinstance(obj, CodeType):
            state = obj.co_code, obj.co_names, obj.co_consts
        elif isinstance(obj, ModuleType):
            state = (obj.__name__,)
        elif isinstance(obj, weakref.ref | Random) or type(obj).__module__.startswith("numpy.random"):
            state = ()
        elif is_of_library(obj, "torch", "Tensor"):
            state = (obj.detach().flatten()[sample_of(obj.shape)].cpu().double().numpy(),)
        elif is_of_library(obj, "numpy", "ndarray") and obj.dtype.names:
            state = tuple(obj[name] for name in obj.dtype.names)  # the bytes between the fields are arbitrary
        else:
            return NotImplemented
        return tuple, (state,)
