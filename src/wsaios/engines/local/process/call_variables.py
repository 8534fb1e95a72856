"""Give each call its own context variables, but keep those that its imports set.

A module is imported once in a process. If a handler imports it inside its function, later calls still need what the
module has set, such as the precision of `decimal` or the error handling of NumPy.
"""

import decimal
import sys
from collections.abc import Sequence
from contextvars import Context, ContextVar, copy_context
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from types import ModuleType
from typing import Any, Final

from wsaios.engines.local.process.decimal_settings import (
    DECIMAL_CONTEXT,
    DecimalChange,
    DecimalSettings,
    apply_settings,
    settings_of,
)

_SET_BY_IMPORTS: Final[ContextVar[dict[ContextVar[Any], Any]]] = ContextVar("wsaios_set_by_imports")
"""The values that the current call's imports have set. It has no value outside a call."""
_DECIMAL_CHANGES: Final[ContextVar[list[DecimalChange]]] = ContextVar("wsaios_decimal_changes")
_MISSING: Final = object()


def watch_imports() -> None:
    """Have the imports inside calls record the variables that they set. Call it once in a process."""
    if PathFinder in sys.meta_path:
        sys.meta_path.insert(sys.meta_path.index(PathFinder), _Finder())


class CallVariables:
    """Creates the contexts of a process's calls."""

    def __init__(self) -> None:
        # A context of `decimal` that an import has created is shared by all calls. One that is created here is not.
        self._unshared_decimal_context: decimal.Context | None = None

    def new_context(self) -> Context:
        """Return a copy of the current context for a call."""
        context = copy_context()
        context.run(_SET_BY_IMPORTS.set, {})
        context.run(_DECIMAL_CHANGES.set, [])
        unshared = self._unshared_decimal_context
        if unshared is not None and unshared is context.get(DECIMAL_CONTEXT):
            context.run(decimal.setcontext, unshared.copy())
        return context

    def keep_imported(self, context: Context) -> None:
        """Set in the current context what imports have set in that of a finished call."""
        for variable, value in context[_SET_BY_IMPORTS].items():
            variable.set(value)
        for change in context[_DECIMAL_CHANGES]:
            # An import inside `decimal.localcontext` has changed only a temporary context.
            is_temporary = change.context is not context.get(DECIMAL_CONTEXT)
            shared = DECIMAL_CONTEXT.get(None)
            if is_temporary or change.context is shared:
                continue
            if shared is None:
                self._unshared_decimal_context = decimal.getcontext()
            apply_settings(change.lasting_settings())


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
        decimal_context = before.get(DECIMAL_CONTEXT)
        settings = {} if decimal_context is None else settings_of(decimal_context)
        super().exec_module(module)
        if decimal_context is not None:
            _record_decimal_change(decimal_context, settings)
        if (earlier := before.get(_SET_BY_IMPORTS)) is not None:
            # The values of nested imports are compared again, because this module may have reset them.
            changed = {
                variable: value
                for variable, value in copy_context().items()
                if variable is not _SET_BY_IMPORTS and value is not before.get(variable, _MISSING)
            }
            _SET_BY_IMPORTS.set(earlier | changed)


def _record_decimal_change(context: decimal.Context, before: DecimalSettings) -> None:
    """Record how an import has changed the context of `decimal` that the current call had already."""
    changes = _DECIMAL_CHANGES.get(None)
    if changes is not None and (after := settings_of(context)) != before:
        changes.append(DecimalChange(context, before, after))
