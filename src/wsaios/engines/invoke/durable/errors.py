"""Find the steps whose exceptions a function did not catch."""

from collections.abc import Collection, Iterator
from typing import Final, NamedTuple

ORIGIN: Final = "__wsaios_step__"
_REPORTED: Final = "__wsaios_error__"


class Origin(NamedTuple):
    """Where an exception of a step comes from.

    Attributes:
        steps: If the function does not catch it, those of these steps that have failed run again.
        final: Another attempt of the task would not help.
        handled: The function ran another step after it got the exception.
    """

    task: int
    steps: Collection[str]
    final: bool
    handled: bool = False


def from_step[E: BaseException](error: E, origin: Origin) -> E:
    """Add an origin to an exception, and return the exception. Each enclosing step adds another."""
    vars(error)[ORIGIN] = (*vars(error).get(ORIGIN, ()), origin)
    return error


def reports(response: object, error: Exception) -> None:
    """Attach `error` to an HTTP response, so that `origins` finds it through any exception with that response."""
    vars(response)[_REPORTED] = error


def origins(error: BaseException, task: int) -> list[Origin]:
    """Return the steps of a task that raised this exception or one of its `causes`."""
    return [origin for cause in causes(error) for origin in vars(cause).get(ORIGIN, ()) if origin.task == task]


def causes(error: BaseException) -> Iterator[BaseException]:
    """Yield an exception, its causes and the members of its groups.

    An exception that the function only replaced with another counts as a cause, also without ``raise ... from``.
    """
    seen = set()
    left = [error]
    while left:
        current = left.pop()
        if id(current) not in seen:
            seen.add(id(current))
            yield current
            left += [current.__cause__] if current.__cause__ is not None else []
            reported = getattr(vars(current).get("response"), "__dict__", {}).get(_REPORTED)
            left += [reported] if reported is not None else []
            left += current.exceptions if isinstance(current, BaseExceptionGroup) else ()
            left += (
                [current.__context__] if current.__context__ is not None and not is_handled(current.__context__) else []
            )


def is_handled(error: BaseException) -> bool:
    """Return whether the function has run another step since it got this exception."""
    members = error.exceptions if isinstance(error, BaseExceptionGroup) else ()
    return any(origin.handled for origin in vars(error).get(ORIGIN, ())) or any(map(is_handled, members))
