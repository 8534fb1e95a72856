"""Digests of the state of libraries' objects that a function uses, such as a fitted model or a template.

A script may have loaded these from files before anything watched it. The state is what `pickle` would store, so an
object that can't be pickled, such as a connection, has none. Nothing is ever unpickled.
"""

import hashlib
import pickle
import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import lru_cache
from types import CodeType, FunctionType, ModuleType, SimpleNamespace
from typing import Any, Final

from wsaios.engines.invoke.code.addresses import Addresses
from wsaios.engines.invoke.code.data_content import is_of_library, sample_of

_WITHOUT_STATE: Final = (
    ("markdown_it", "MarkdownIt"),
    ("random", "Random"),
    ("referencing", "Registry"),
    ("requests", "Session"),
    ("tempfile", "TemporaryDirectory"),
    ("tqdm", "tqdm"),
    ("weakref", "ref"),
)
"""The module and name of classes that can be pickled, but differ in every run, as by a login or a start time."""
_CHANCE_ATTRIBUTES: Final = frozenset({"_stop_words_id", "cv_results_", "refit_time_"})
"""scikit-learn keeps an address and timings in these."""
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
    pickler = _StatePickler(digest.update)
    try:
        pickler.dump(value)
    except Exception:  # noqa: BLE001  # an object may refuse with any error
        return ""
    finally:
        pickler.restore_classes()
    return digest.hexdigest()


@lru_cache(maxsize=1024)
def _has_no_state(kind: type) -> bool:
    listed = (getattr(sys.modules.get(module), name, ()) for module, name in _WITHOUT_STATE)
    return issubclass(kind, tuple(listed)) or kind.__module__.startswith("numpy.random")


class _StatePickler(pickle.Pickler):
    """Writes the same bytes in every process, and also takes what a compiled template consists of."""

    def __init__(self, write: Callable[[bytes], None]) -> None:
        super().__init__(SimpleNamespace(write=write), pickle.HIGHEST_PROTOCOL)
        self._addresses = Addresses()
        self._uncached_classes: set[type] = set()

    def restore_classes(self) -> None:
        """Remove what `pickle` has cached in classes, since that would change their `code_digest`."""
        for kind in self._uncached_classes:
            with suppress(AttributeError, TypeError):
                delattr(kind, "__slotnames__")

    def persistent_id(self, obj: Any) -> object:
        """Replace the plain values that differ between processes, such as a set by its order."""
        kind = type(obj)
        if kind is str and ":" in obj and (text := self._addresses.removed_from(obj)) != obj:
            return text
        if kind is dict and not obj.keys().isdisjoint(_CHANCE_ATTRIBUTES):
            return {name: value for name, value in obj.items() if name not in _CHANCE_ATTRIBUTES}
        return sorted(obj, key=repr) if kind in {set, frozenset} else None

    def reducer_override(self, obj: Any) -> Any:
        """Replace what `pickle` refuses, and what it would write differently in each process."""
        state: tuple[object, ...]
        kind: type = type(obj)
        if isinstance(obj, FunctionType):
            # A function that has no module was compiled from a text, as a template's is.
            state = obj.__qualname__, obj.__module__ or obj.__code__
        elif isinstance(obj, CodeType):
            state = obj.co_code, obj.co_names, obj.co_consts
        elif isinstance(obj, ModuleType):
            state = (obj.__name__,)
        elif is_of_library(obj, "regex", "Pattern"):
            state = obj.pattern, obj.flags
        elif _has_no_state(kind):
            state = ()
        elif is_of_library(obj, "torch", "Tensor"):
            state = (obj.detach().flatten()[sample_of(obj.shape)].cpu().double().numpy(),)
        elif is_of_library(obj, "numpy", "ndarray") and obj.dtype.names:
            state = tuple(obj[name] for name in obj.dtype.names)  # the bytes between the fields are arbitrary
        else:
            if "__slotnames__" not in vars(kind):
                self._uncached_classes.add(kind)
            return NotImplemented
        return tuple, (state,)
