"""The action API behind `Scheduler.executor` and `TaskExecutor`: register, submit and count actions."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Protocol, Unpack

from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.option_types import ActionOptions
from wsaios.kernel.tasks.task import API_HANDLER

_FIELDS = {"type", "target", "params"}


class Runner(Protocol):
    """The scheduler methods that `Actions` uses."""

    def add_handler(self, name: str, function: Callable[..., Any], **options: Unpack[ActionOptions]) -> None:
        """Register a handler."""

    async def submit_each(self, calls: Sequence[tuple[str, Mapping[str, object]]]) -> list[str]:
        """Submit one task per call, atomically, and return the task ids."""

    async def start(self) -> None:
        """Start the scheduler."""

    async def stop(self) -> None:
        """Stop the scheduler."""

    def counted(self) -> dict[str, int]:
        """Return how many actions have succeeded and failed since this process started."""

    def count(self, name: str) -> None:
        """Include the tasks of this handler in `counted`."""


class Actions:
    """Registers and submits actions. An action is a task of the handler that it names."""

    def __init__(self, runner: Runner) -> None:
        self._runner = runner

    def register(self, name: str, func: Callable[..., Any], **options: Unpack[ActionOptions]) -> None:
        """Register a function as an action, with the options of `Scheduler.handler`.

        Raises:
            InvalidInput: the name is taken, or the function cannot be called with keyword arguments.
        """
        self._runner.add_handler(name, func, **options)
        self._runner.count(name)

    async def start(self) -> None:
        """Start running submitted actions."""
        await self._runner.start()

    async def stop(self) -> None:
        """Stop, giving running actions the grace period to finish."""
        await self._runner.stop()

    async def submit(self, actions: Sequence[Mapping[str, Any]]) -> list[str]:
        """Submit ``{"type", "target", "params"}`` actions and return their task ids once they are durable.

        - Type ``handler`` calls the action named `target`, with `params` as its arguments.
        - Type ``api`` calls the URL `target`; `params` may hold `method`, `json`, `params` and `timeout`.

        Raises:
            InvalidInput: names the invalid action (counted from 1); nothing was submitted.
        """
        if isinstance(actions, str | Mapping) or not isinstance(actions, Iterable):
            raise InvalidInput("actions", f"must be a list of mappings, not {type(actions).__name__}")
        calls = [_call(number, action) for number, action in enumerate(actions, start=1)]
        return await self._runner.submit_each(calls)

    @property
    def stats(self) -> dict[str, int]:
        """The numbers of actions that succeeded and failed since this process started, as ``{"ok", "fail"}``."""
        return self._runner.counted()


def _call(number: int, action: Any) -> tuple[str, dict[str, Any]]:
    where = f"action {number}"
    if not isinstance(action, Mapping) or not set(action) <= _FIELDS:
        raise InvalidInput(where, f"must be a mapping with {', '.join(sorted(_FIELDS))}, not {action!r:.80}")
    target = action.get("target")
    params = action.get("params", {})
    if not isinstance(target, str) or not target:
        raise InvalidInput(f"{where}, target", "must name a handler, or an address for type api")
    if not isinstance(params, Mapping):
        raise InvalidInput(f"{where}, params", f"must be a mapping of names to values, not {type(params).__name__}")
    kind = action.get("type", "handler")
    if kind == "handler":
        return target, dict(params)
    if kind == "api":
        return API_HANDLER, {"url": target, **params}
    raise InvalidInput(f"{where}, type", f"must be handler or api, not {kind!r:.80}")
