"""The `Scheduler` methods that declare triggers in code."""

import os
import sys
from abc import ABC, abstractmethod
from collections.abc import Callable
from datetime import datetime
from typing import Any, Unpack, overload

from wsaios.definitions.triggers import declare
from wsaios.definitions.triggers.declare import Arguments
from wsaios.kernel.option_types import CronOptions, HandlerOptions, TriggerOptions
from wsaios.kernel.workflows.trigger import When
from wsaios.registry.registry import Registry
from wsaios.sdk.embedded.loop_binding import LoopBinding
from wsaios.sdk.triggers import Declarations


def program_name(module: str | None) -> str:
    """Return the name of an application that runs its own scheduler: its main script, and the scheduler's `module`.

    The module tells apart the applications that one script starts, such as uvicorn. Without a script there is no name.
    """
    script = getattr(sys.modules["__main__"], "__file__", None)
    if not script or script == "<stdin>":
        return ""
    # A child of multiprocessing imports the script under another name.
    module = "__main__" if module == "__mp_main__" else module
    # Links are not resolved, so the name survives a deploy that points `current` at a new folder.
    return f"{os.path.abspath(script)}:{module}"  # noqa: PTH100


class TriggerDeclarations(ABC):
    """Provides `cron`, `at`, `on_event` and `on_change` for `Scheduler`.

    A trigger in code is declared again at every start. It is identified by its name, so it keeps its progress and picks
    up any changes. A trigger stops when the application that declared it starts without declaring it. One that you
    declare while the scheduler runs goes on firing until `triggers.remove`.
    """

    home: LoopBinding
    _declarations: Declarations
    _registry: Registry

    @overload
    def cron(
        self,
        expression: str,
        handler: str,
        arguments: Arguments = None,
        /,
        *,
        tz: str = "UTC",
        **options: Unpack[CronOptions],
    ) -> None: ...
    @overload
    def cron(self, expression: str, /, *, workflow: str, tz: str = "UTC", **options: Unpack[CronOptions]) -> None: ...
    @overload
    def cron[F: Callable[..., Any]](
        self, expression: str, /, *, tz: str = "UTC", **options: Unpack[CronOptions]
    ) -> Callable[[F], F]: ...
    def cron(
        self,
        expression: str,
        handler: str | None = None,
        arguments: Arguments = None,
        /,
        *,
        tz: str = "UTC",
        workflow: str | None = None,
        **options: Unpack[CronOptions],
    ) -> Any:
        """Run a handler on a cron schedule: five fields, six with leading seconds, or an alias such as ``@daily``.

        Without `handler` or `workflow`, this is a decorator that also registers the function.

        Times are wall-clock times in `tz`. When daylight saving time moves the clock forward, a fixed time that is
        skipped, such as 02:30, fires at the moment of the change. When the clock moves back, a fixed time that occurs
        twice fires only once. Schedules that recur within the hour keep firing through the repeated hour.

        Options:

        - `name`: defaults to the name of the handler or workflow.
        - `overlap`: what to do while the work of the last firing is unfinished: ``"skip"`` (default), ``"queue"``,
          ``"cancel_running"`` or ``"allow"``.
        - `catch_up`: what to do about scheduled times that passed while no scheduler was running. ``"one"`` (default)
          fires for the latest, ``"none"`` skips them, and ``"all"`` fires for up to `catch_up_limit` (default 100).
        - `rows`: submit a batch instead of one task with `arguments`.
        - `deadline_after_s`, `expires_after_s`: the task's deadline and expiry, in seconds after the firing.
        - The options of `submit`, except those that refer to a particular time or task, such as `run_at` and
          `depends_on`.
        - `workflow`: run this published workflow instead of a handler, with `input`, `priority`, `tenant` and
          `callback`. Each firing uses the version that new runs get at that time. Nothing starts until the workflow is
          published.

        Arguments, rows and input may contain ``${ … }`` CEL expressions over `trigger`: its `name`, `at`, `at_us`,
        `key` and `date`, which is the scheduled day in `tz`. A run whose input expression failed can't be retried.

        Schedules may also use ``L``, ``LW`` and ``MON#1``, but not ``@reboot`` or ``?``. Sunday is 0, 7 or ``SUN``.
        Times up to a minute late always fire, and an edited schedule catches up only if a firing was due under the old
        one. If the system clock is set back, the scheduler's clock runs at half speed until the two agree, so triggers
        fire early by the system clock.

        `name` must be unique. With ``"queue"``, at most 1,000 firings wait, and replayed work never blocks a firing.
        With `workflow`, `max_cost` is an option too. With `rows`, `reuse` is off by default. ``batch run``, and any
        scheduler with ``serves=False``, fires nothing.

        Raises:
            InvalidInput: names the invalid argument and the cause.
            MissingExtra: the trigger has expressions, and the CEL library is not installed.
        """
        given = {**options, "workflow": workflow}
        return self._declare(declare.cron(expression, tz, given), handler, arguments, given)

    @overload
    def at(
        self, time: datetime | float, handler: str, arguments: Arguments = None, /, **options: Unpack[TriggerOptions]
    ) -> None: ...
    @overload
    def at(self, time: datetime | float, /, *, workflow: str, **options: Unpack[TriggerOptions]) -> None: ...
    @overload
    def at[F: Callable[..., Any]](
        self, time: datetime | float, /, **options: Unpack[TriggerOptions]
    ) -> Callable[[F], F]: ...
    def at(
        self,
        time: datetime | float,
        handler: str | None = None,
        arguments: Arguments = None,
        /,
        *,
        workflow: str | None = None,
        **options: Unpack[TriggerOptions],
    ) -> Any:
        """Run a handler once, at `time` or as soon after it as a scheduler is running. Options are as for `cron`.

        To wait for the result, use ``submit(…, run_at=…)`` instead, which returns the task.
        """
        return self._declare(declare.time(time), handler, arguments, {**options, "workflow": workflow})

    @overload
    def on_event(
        self,
        event: str,
        handler: str,
        arguments: Arguments = None,
        /,
        *,
        where: str = "",
        **options: Unpack[TriggerOptions],
    ) -> None: ...
    @overload
    def on_event(self, event: str, /, *, workflow: str, where: str = "", **options: Unpack[TriggerOptions]) -> None: ...
    @overload
    def on_event[F: Callable[..., Any]](
        self, event: str, /, *, where: str = "", **options: Unpack[TriggerOptions]
    ) -> Callable[[F], F]: ...
    def on_event(
        self,
        event: str,
        handler: str | None = None,
        arguments: Arguments = None,
        /,
        *,
        where: str = "",
        workflow: str | None = None,
        **options: Unpack[TriggerOptions],
    ) -> Any:
        """Run a handler for each event of this name for which the CEL expression `where` is true.

        Options are as for `cron`, but `overlap` defaults to ``"allow"``. Without `arguments` or `input`, the event's
        data is passed as keyword arguments. Expressions can use `event` (`name`, `id`, `data`).

        A condition that can't be evaluated doesn't match, and `TriggerView.fault` has the error.
        """
        return self._declare(declare.event(event, where), handler, arguments, {**options, "workflow": workflow})

    @overload
    def on_change(
        self,
        key: str,
        handler: str,
        arguments: Arguments = None,
        /,
        *,
        where: str = "",
        **options: Unpack[TriggerOptions],
    ) -> None: ...
    @overload
    def on_change(self, key: str, /, *, workflow: str, where: str = "", **options: Unpack[TriggerOptions]) -> None: ...
    @overload
    def on_change[F: Callable[..., Any]](
        self, key: str, /, *, where: str = "", **options: Unpack[TriggerOptions]
    ) -> Callable[[F], F]: ...
    def on_change(
        self,
        key: str,
        handler: str | None = None,
        arguments: Arguments = None,
        /,
        *,
        where: str = "",
        workflow: str | None = None,
        **options: Unpack[TriggerOptions],
    ) -> Any:
        """Run a handler when the value of a state key changes. Options are as for `on_event`.

        `key` is an exact key, or ``prefix*`` to watch each key with that prefix. Several changes in one commit count as
        one. Without `arguments` or `input`, the handler is passed `key`, `old` and `new`, as far as it has parameters
        with these names. Expressions can use `change`.
        """
        return self._declare(declare.change(key, where), handler, arguments, {**options, "workflow": workflow})

    def _declare(self, when: When, handler: str | None, arguments: Arguments, options: dict[str, Any]) -> Any:
        if handler is not None or options.get("workflow") is not None:
            self.home.run(self._declarations.add, declare.declared(when, handler, arguments, options))
            return None

        def register[F: Callable[..., Any]](function: F) -> F:
            known = [registered.name for registered in self._registry.handlers if registered.function is function]
            called = known[0] if known else str(getattr(function, "__name__", type(function).__name__))
            if not known:
                self.add_handler(called, function)
            self.home.run(self._declarations.add, declare.declared(when, called, arguments, options))
            return function

        return register

    @abstractmethod
    def add_handler(self, name: str, function: Callable[..., Any], **options: Unpack[HandlerOptions]) -> None:
        """Register a handler."""
