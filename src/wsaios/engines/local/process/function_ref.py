"""Describe how a worker process can import a function: from a module, or from the main program."""

import inspect
import os
import sys
from collections.abc import Callable
from types import ModuleType
from typing import Any, Final

from wsaios.engines.local.process.wire import FunctionRef
from wsaios.kernel.errors import InvalidInput, NotPossible

MAIN: Final = "__mp_main__"
"""The module name of the main program when a worker imports it.

`multiprocessing` uses the same name, so code that checks for it works here too.
"""

_LOADING: Final[list[str]] = []
_INTERACTIVE: Final = ("<stdin>", "<console>", "<python-input")
"""Prefixes of the file names that the interpreter gives to interactive input."""


def function_ref_of(name: str, function: Callable[..., Any]) -> FunctionRef:
    """Return the reference by which a worker imports `function`.

    That is `name` if it is a ``module:attribute`` for this function, or else the function's own module and name.

    Raises:
        InvalidInput: the callable has no name, is a lambda or nested function, or its module cannot be imported.
    """
    given, _, attribute = name.partition(":")
    if (
        given not in {"__main__", MAIN}
        and given in sys.modules
        and _attribute_at(sys.modules[given], attribute) == function
    ):
        return FunctionRef(given, attribute)
    where = f"handler {name!r}"
    module = getattr(function, "__module__", None)
    path = getattr(function, "__qualname__", None)
    if not isinstance(module, str) or not isinstance(path, str):
        kind = type(function).__name__
        raise InvalidInput(where, f"a {kind} has no name that a worker process could import; pass a function")
    if "<" in path:
        what = "a lambda has no name" if path.endswith("<lambda>") else f"{path} is defined inside another function"
        raise InvalidInput(where, f"{what}, so a worker process cannot import it; define it at module level")
    loaded = sys.modules.get(module)
    if loaded is None:
        raise InvalidInput(where, f"a worker process cannot import it: there is no module {module!r}")
    importable = _attribute_at(loaded, path)
    # During an import, a decorator runs before its function's name is bound in the module.
    early = importable is None and (module in {"__main__", MAIN} or _is_loading(loaded))
    if not early and importable != function:
        other = "something else" if importable is not None else "nothing"
        raise InvalidInput(
            where, f"a worker process would find {other} under {module}:{path}; register the object with that name"
        )
    return FunctionRef(module, path) if module not in {"__main__", MAIN} else _in_program(where, loaded, path, function)


def refuse_while_loading() -> None:
    """Refuse to start a scheduler while a worker imports a module.

    A program without a ``__main__`` guard would otherwise start again in every worker.

    Raises:
        NotPossible: a worker is importing a module now.
    """
    if _LOADING:
        hint = 'put the code that starts it under `if __name__ == "__main__":`'
        raise NotPossible("start", f"a scheduler in {_LOADING[-1]}", "being imported by a worker process", hint)


def loading(what: str) -> None:
    """Record that this worker is importing `what`; an empty string marks the end of the import."""
    if what:
        _LOADING.append(what)
    else:
        _LOADING.clear()


def _attribute_at(module: ModuleType, path: str) -> object:
    target: object = module
    for part in path.split("."):
        target = getattr(target, part, None)
    return target


def _is_loading(module: ModuleType) -> bool:
    return bool(getattr(module.__spec__, "_initializing", False))


def _in_program(where: str, main: ModuleType, path: str, function: Callable[..., Any]) -> FunctionRef:
    file = getattr(main, "__file__", None)
    # `python -m asyncio` and `python -i` have a main module too, but interactive input is not part of it.
    typed = getattr(getattr(inspect.unwrap(function), "__code__", None), "co_filename", "").startswith(_INTERACTIVE)
    if main.__spec__ is not None and not typed:
        return FunctionRef(main.__spec__.name, path, b"")
    if typed or file is None or not os.path.exists(file):  # noqa: PTH110  # the interpreter gives a plain string
        raise InvalidInput(
            where,
            f"{path} was defined interactively, so a worker process cannot import it; put it in a module",
        )
    return FunctionRef(MAIN, path, os.fsencode(os.path.abspath(file)))  # noqa: PTH100  # as above
