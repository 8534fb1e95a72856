"""Import the `Scheduler` that a ``MODULE:SCHEDULER`` string names."""

import sys
from pathlib import Path

from wsaios.engines.invoke.code.handler_import import import_object, is_import_path
from wsaios.kernel.errors import InvalidInput, UnknownHandler
from wsaios.sdk.embedded.scheduler import Scheduler


def import_scheduler(name: str, folder: Path, field: str) -> Scheduler:
    """Import and return the scheduler, searching `folder` first.

    Raises:
        InvalidInput: `name` has another form, cannot be imported, or names no `Scheduler`. The error names `field`.
    """
    module, _, attribute = name.partition(":")
    names_a_file = module.endswith(".py") and (folder / module).is_file()
    if names_a_file or not is_import_path(name):
        example = "tasks:scheduler for the variable scheduler in tasks.py"
        raise InvalidInput(field, f"{name!r} is not of the form MODULE:SCHEDULER, such as {example}")
    try:
        scheduler = import_object(name, folder, field)
    except UnknownHandler as error:
        # A module whose import has failed is not in `sys.modules`.
        reason = f"module {module!r} has no {attribute!r}{_advice(module)}" if module in sys.modules else error.reason
        raise InvalidInput(field, reason) from error
    if not isinstance(scheduler, Scheduler):
        raise InvalidInput(field, f"{name} is {type(scheduler).__name__}, not a wsaios.Scheduler{_advice(module)}")
    return scheduler


def _advice(module: str) -> str:
    """Name the schedulers that an imported module has."""
    names = [f"{module}:{name}" for name, value in vars(sys.modules[module]).items() if isinstance(value, Scheduler)]
    return f"; write {' or '.join(names)}" if names else "; point it at a variable that holds a Scheduler"
