"""Give each call its own context variables, but keep those that its imports set.

A module is imported once in a process. If a handler imports it inside its function, later calls still need what the
module has set, such as the precision of `decimal` or the error handling of NumPy.
"""

import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from contextvars import Context, ContextVar, copy_context
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from types import ModuleType
from typing import Any, Final

_SET_BY_IMPORTS: Final[ContextVar[dict[ContextVar[Any], Any]]] = ContextVar("set_by_imports")
"""The values that the current call's imports have set. It has no value outside a call."""
_MISSING: Final = object()


def watch_imports() -> None:
    """Have the imports inside calls record the variables that they set. Call it once in a process."""
    if PathFinder in sys.meta_path:
        sys.meta_path.insert(sys.meta_path.index(PathFinder), _Finder())


@contextmanager
def context_of_call() -> Iterator[Context]:
    """Yield a copy of the current context. Afterwards, set in the current one what imports have set in the copy."""
    context = copy_context()
    context.run(_SET_BY_IMPORTS.set, {})
    yield context
    for variable, value in context[_SET_BY_IMPORTS].items():
        variable.set(value)


class _Finder:
    """Finds the same modules as `PathFinder`, and gives those with source files a `_RecordingLoader`."""

    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        if _SET_BY_IMPORTS.get(None) is None:
            return None
        spec = PathFinder.find_spec(name, path, target)
        if spec is not None and type(spec.loader) is SourceFileLoader:
            spec.loader = _RecordingLoader(spec.loader.name, spec.loader.path)
        return spec


class _RecordingLoader(SourceFileLoader):
    def exec_module(self, module: ModuleType) -> None:
        before = copy_context()
        super().exec_module(module)
        if (earlier := before.get(_SET_BY_IMPORTS)) is not None:
            # The values of nested imports are compared again, because this module may have reset them.
            changed = {
                variable: value
                for variable, value in copy_context().items()
                if variable is not _SET_BY_IMPORTS and value is not before.get(variable, _MISSING)
            }
            _SET_BY_IMPORTS.set(earlier | changed)
