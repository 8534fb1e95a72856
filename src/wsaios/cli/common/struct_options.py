"""Support for commands with many options, which are declared as the fields of a Struct."""

import inspect
from collections.abc import Callable
from typing import Any, get_type_hints

import msgspec


def command_of[T: msgspec.Struct](run: Callable[[T], None], kind: type[T], name: str) -> Callable[..., None]:
    """Build a typer command that has one parameter per field of `kind` and passes the filled Struct to `run`."""

    def command(**given: Any) -> None:
        run(kind(**given))

    by_name = inspect.Parameter.KEYWORD_ONLY
    # msgspec's field info drops the `Annotated` metadata that typer needs.
    hints = get_type_hints(kind, include_extras=True)
    parameters = [
        inspect.Parameter(
            field.name,
            by_name,
            default=inspect.Parameter.empty if field.required else field.default,
            annotation=hints[field.name],
        )
        for field in msgspec.structs.fields(kind)
    ]
    command.__signature__ = inspect.Signature(parameters)  # type: ignore[attr-defined]  # read by inspect.signature
    command.__annotations__ = hints
    command.__doc__ = run.__doc__
    command.__name__ = name
    return command
