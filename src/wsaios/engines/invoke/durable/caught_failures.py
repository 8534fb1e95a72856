"""Fail a step although its function has caught the error, such as a cap's, so that its fallback is not stored."""

from collections.abc import Awaitable, Callable
from contextvars import ContextVar
from typing import Final

_FAILURES: Final[ContextVar[tuple[list[Exception], ...]]] = ContextVar("wsaios_step_failures", default=())
"""For each step that the current code runs in, outermost first, the errors that must fail it."""


def step_depth() -> int:
    """Return the number of steps that the current code runs in."""
    return len(_FAILURES.get())


def fail_running_steps(error: Exception, depth: int) -> None:
    """Have the steps that the current code runs in end with `error`, apart from the `depth` outermost ones."""
    for failures in _FAILURES.get()[depth:]:
        failures.append(error)


async def raising_caught_failures[T](work: Callable[[], Awaitable[T]]) -> T:
    """Await a step's function in the step's own task. An error given to `fail_running_steps` replaces its outcome."""
    failures: list[Exception] = []
    _FAILURES.set((*_FAILURES.get(), failures))
    try:
        result = await work()
    except Exception:
        if not failures:
            raise
    if failures:
        raise failures[0]
    return result
