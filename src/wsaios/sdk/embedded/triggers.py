"""The verbs by which a program declares its triggers, and emits events."""

from abc import ABC, abstractmethod
from collections.abc import Callable
from datetime import datetime
from typing import Any, overload

from wsaios.engines.invoke.handlers import Handlers
from wsaios.kernel.trigger import When
from wsaios.planning.triggers import declare
from wsaios.planning.triggers.declare import Arguments
from wsaios.sdk.embedded.loop_binding import LoopBinding
from wsaios.sdk.triggers import Declarations, F


class TriggerDeclarations(ABC):
    """What starts by itself. Mixed into `Scheduler`.

    A trigger that is declared in code is declared again at each start, and is the same one by its name: it goes on
    from where it stood, with whatever changed. One that the code no longer declares stays until `triggers.remove`.
    """

    home: LoopBinding
    _declarations: Declarations
    _handlers: Handlers

    @overload
    def cron(
        self, expression: str, handler: str, arguments: Arguments = None, /, *, tz: str = "UTC", **options: Any
    ) -> None: ...
    @overload
    def cron(self, expression: str, /, *, workflow: str, tz: str = "UTC", **options: Any) -> None: ...
    @overload
    def cron(self, expression: str, /, *, tz: str = "UTC", **options: Any) -> Callable[[F], F]: ...
    def cron(
        self,
        expression: str,
        handler: str | None = None,
        arguments: Arguments = None,
        /,
        *,
        tz: str = "UTC",
        **options: Any,
    ) -> Any:
        """Start a handler at the times of a cron expression: five fields, six with seconds before them, or ``@daily``.

        Times are those of the wall clock in `tz`. Where it is put forward, a fixed time that it skips is made up for
        at that moment; where it is put back, a fixed time comes once, and what recurs within the hour goes on. Without
        `handler` it decorates a function, which is registered.

        With ``workflow="name"`` it begins a run of that published workflow, in a version that new runs get then, with
        `input` by name; one that is not published yet starts nothing until it is.

        Options: `name` (that of the handler or workflow, unless given); `overlap`, what happens while what it started
        last has not ended: ``"skip"`` (unless given), ``"queue"``, ``"cancel_running"``, ``"allow"``; `catch_up`, which
        of the times that passed while no scheduler ran are made up for: ``"one"`` (the last, unless given),
        ``"none"``, ``"all"`` up to `catch_up_limit` (100); `rows` for a batch in place of `arguments`; and those of
        `submit` that name no time and no task, with `deadline_after_s` and `expires_after_s`; of a run `priority`,
        `tenant` and `callback`. Arguments, rows and input may hold ``${ … }`` with a CEL expression over `trigger`
        (`name`, `at`, `at_us`, `key`).

        Raises:
            InvalidInput: names what cannot be used, and why.
            MissingExtra: it has expressions, and nothing to read them with is installed.
        """
        return self._declare(declare.cron(expression, tz, options), handler, arguments, options)

    @overload
    def at(self, time: datetime | float, handler: str, arguments: Arguments = None, /, **options: Any) -> None: ...
    @overload
    def at(self, time: datetime | float, /, *, workflow: str, **options: Any) -> None: ...
    @overload
    def at(self, time: datetime | float, /, **options: Any) -> Callable[[F], F]: ...
    def at(
        self, time: datetime | float, handler: str | None = None, arguments: Arguments = None, /, **options: Any
    ) -> Any:
        """Start a handler once, at a time or as soon after it as a scheduler runs; otherwise as `cron`.

        For a task that somebody waits for, ``submit(…, run_at=…)`` is simpler: it gives back the task.
        """
        return self._declare(declare.time(time), handler, arguments, options)

    @overload
    def on_event(
        self, event: str, handler: str, arguments: Arguments = None, /, *, where: str = "", **options: Any
    ) -> None: ...
    @overload
    def on_event(self, event: str, /, *, workflow: str, where: str = "", **options: Any) -> None: ...
    @overload
    def on_event(self, event: str, /, *, where: str = "", **options: Any) -> Callable[[F], F]: ...
    def on_event(
        self, event: str, handler: str | None = None, arguments: Arguments = None, /, *, where: str = "", **options: Any
    ) -> Any:
        """Start a handler at each event of that name for which the CEL expression `where` is true; else as `cron`.

        `overlap` is ``"allow"`` unless given. Without arguments or input the event's data is handed on, by name.
        Expressions may name `event` (`name`, `id`, `data`).
        """
        return self._declare(declare.event(event, where), handler, arguments, options)

    @overload
    def on_change(
        self, key: str, handler: str, arguments: Arguments = None, /, *, where: str = "", **options: Any
    ) -> None: ...
    @overload
    def on_change(self, key: str, /, *, workflow: str, where: str = "", **options: Any) -> None: ...
    @overload
    def on_change(self, key: str, /, *, where: str = "", **options: Any) -> Callable[[F], F]: ...
    def on_change(
        self, key: str, handler: str | None = None, arguments: Arguments = None, /, *, where: str = "", **options: Any
    ) -> Any:
        """Start a handler when the value of a state key is another one; otherwise as `on_event`.

        `key` is exact, or ``prefix*`` for each single value below it. Several changes in one commit are one. Without
        arguments or input it gets those of `key`, `old` and `new` that it takes. Expressions may name `change`.
        """
        return self._declare(declare.change(key, where), handler, arguments, options)

    def _declare(self, when: When, handler: str | None, arguments: Arguments, options: dict[str, Any]) -> Any:
        if handler is not None or options.get("workflow") is not None:
            self.home.run(self._declarations.add, declare.declared(when, handler, arguments, options))
            return None

        def register(function: F) -> F:
            known = [each.name for each in self._handlers if each.function is function]
            called = known[0] if known else str(getattr(function, "__name__", type(function).__name__))
            if not known:
                self.add_handler(called, function)
            self.home.run(self._declarations.add, declare.declared(when, called, arguments, options))
            return function

        return register

    @abstractmethod
    def add_handler(self, name: str, function: Callable[..., Any], **options: Any) -> None:
        """Register a handler."""
