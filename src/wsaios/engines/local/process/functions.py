"""Import handler functions inside a worker process."""

import importlib
import os
import runpy
import sys
from collections.abc import Callable
from types import ModuleType
from typing import Any

from wsaios.engines.local.process.function_ref import MAIN, loading
from wsaios.engines.local.process.wire import FunctionRef


class Functions:
    """Resolves `FunctionRef` values to functions, importing each module and the main program only once."""

    def __init__(self) -> None:
        self._program: ModuleType | None = None

    def find(self, ref: FunctionRef) -> Callable[..., Any]:
        """Import and return the function. Errors of the import propagate."""
        loading(os.fsdecode(ref.path) if ref.path else ref.module)
        try:
            target: Any = self._imported(ref)
        finally:
            loading("")
        for part in ref.name.split("."):
            target = getattr(target, part)
        function: Callable[..., Any] = target
        return function

    def _imported(self, ref: FunctionRef) -> ModuleType:
        if ref.path is None:
            return importlib.import_module(ref.module)
        if self._program is None:
            program = ModuleType(MAIN)
            if ref.path:
                content = runpy.run_path(os.fsdecode(ref.path), run_name=MAIN)
            else:
                content = runpy.run_module(ref.module, run_name=MAIN, alter_sys=True)
            program.__dict__.update(content)
            self._program = sys.modules["__main__"] = sys.modules[MAIN] = program
        return self._program
