"""List the module that defines each public class and function, and each exception.

``python -m tests.compatibility.defining_modules`` appends new ones to defining_modules.txt. It never removes a line.
"""

import inspect
from importlib import import_module
from pathlib import Path

from tests.architecture.modules import module_names
from tests.compatibility import facts
from tests.compatibility.public_names import exported_values
from wsaios.kernel.stored_modules import stored_module

LIST = Path(__file__).with_name("defining_modules.txt")


def current():
    """Return the full name of each, as a handler's digest and a stored step have it."""
    public = [value for value in exported_values().values() if inspect.isclass(value) or inspect.isfunction(value)]
    defined = (value for value in (*public, *_exceptions()) if value.__module__.startswith("wsaios."))
    return {f"{stored_module(value.__module__)}.{value.__qualname__}" for value in defined}


def _exceptions():
    for name in module_names():
        if name.endswith("__main__"):
            continue
        for value in vars(import_module(name)).values():
            # `isinstance` would load Django's lazy settings.
            if issubclass(type(value), type) and issubclass(value, BaseException):
                yield value


if __name__ == "__main__":
    facts.append(LIST, current())
