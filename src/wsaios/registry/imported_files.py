"""The source files of registered functions, and whether they have been edited since."""

import hashlib
import sys
from collections.abc import Iterable
from functools import partial
from pathlib import Path
from typing import NamedTuple


class _Imported(NamedTuple):
    spec: object
    path: Path
    digest: bytes


class ImportedFiles:
    """Records the digest of a module's file when the first of its functions is registered."""

    def __init__(self) -> None:
        self._by_module: dict[str, _Imported] = {}
        self._defined_in: dict[str, str] = {}

    def note(self, handler: str, function: object) -> None:
        """Record the module that defines a handler's function, and the one that ``MODULE:FUNCTION`` names."""
        inner = function.func if isinstance(function, partial) else function
        self._defined_in[handler] = str(getattr(inner, "__module__", ""))
        for name in self._modules_of(handler):
            module = sys.modules.get(name)
            file = getattr(module, "__file__", None)
            # A module that is reloaded gets a new spec.
            spec = getattr(module, "__spec__", None)
            if isinstance(file, str) and (name not in self._by_module or self._by_module[name].spec is not spec):
                self._by_module[name] = _Imported(spec, Path(file), _digest(Path(file)))

    def edited(self, handlers: Iterable[str]) -> list[str]:
        """Return the edited files of these handlers. Clients see them, so the folders above a package are left out."""
        names = []
        for module in {module for handler in handlers for module in self._modules_of(handler)}:
            imported = self._by_module.get(module)
            if imported is not None and _digest(imported.path) != imported.digest:
                depth = module.count(".") + (2 if imported.path.stem == "__init__" else 1)
                names.append("/".join(imported.path.parts[-depth:]))
        return sorted(names)

    def _modules_of(self, handler: str) -> set[str]:
        return {handler.rpartition(":")[0], self._defined_in.get(handler, "")}


def _digest(path: Path) -> bytes:
    try:
        return hashlib.sha256(path.read_bytes()).digest()
    except OSError:
        return b""
