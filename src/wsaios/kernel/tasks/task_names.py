"""The name under which a task is shown. It is that of its handler, except that all of Django's tasks share two."""

from typing import Final

import msgspec

from wsaios.kernel.tasks.task import NAME_LENGTH

DJANGO_HANDLER: Final = "django.task"
DJANGO_ASYNC_HANDLER: Final = "django.async_task"
NAMED_IN_ARGUMENTS: Final = frozenset({DJANGO_HANDLER, DJANGO_ASYNC_HANDLER})


class _DjangoCall(msgspec.Struct):
    task: str


class _DjangoArguments(msgspec.Struct):
    args: list[msgspec.Raw]
    kwargs: dict[str, msgspec.Raw]
    arg_names: tuple[str, ...] = ()


def django_arguments(call: bytes) -> dict[str, msgspec.Raw]:
    """Return the arguments of a Django task by name. Positional ones are also listed under "0", "1" and so on."""
    stored = msgspec.json.decode(call, type=_DjangoArguments)
    by_position = {str(position): value for position, value in enumerate(stored.args)}
    return by_position | dict(zip(stored.arg_names, stored.args, strict=False)) | stored.kwargs


def task_name(handler: str, arguments: bytes) -> str:
    """Return the name of a task, given its encoded arguments."""
    if handler not in NAMED_IN_ARGUMENTS:
        return handler
    try:
        name = msgspec.json.decode(arguments, type=_DjangoCall).task
    except ValueError, RecursionError:
        return handler
    return name[:NAME_LENGTH] if name and name.isprintable() else handler
