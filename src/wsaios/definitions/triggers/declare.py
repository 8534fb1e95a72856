"""Build trigger specifications from user arguments, with one function per kind of trigger."""

from collections.abc import Mapping, Sequence
from typing import Any, Final

import msgspec

from wsaios.definitions.batch_options import OPTIONS
from wsaios.definitions.calls import ATTEMPT_OPTIONS, CALL_OPTIONS, check_name, instant_us, stages_of
from wsaios.kernel.codec.json_value import checked
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.message import ANY_VALUE, option
from wsaios.kernel.workflows.trigger import (
    OnChange,
    OnCron,
    OnEvent,
    OnTime,
    Start,
    StartBatch,
    StartTask,
    StartWorkflow,
    TriggerSpec,
    When,
)

_CRON: Final = ("catch_up", "catch_up_limit")
_OPTIONS: Final = {"deadline_after_s", "expires_after_s", "max_cost", *CALL_OPTIONS, *ATTEMPT_OPTIONS}
Arguments = Mapping[str, object] | None


def cron(expression: str, tz: str, options: dict[str, Any]) -> OnCron:
    """Return a cron schedule, and remove the cron-specific options from `options`."""
    own = {option: options.pop(option) for option in _CRON if options.get(option) is not None}
    return OnCron(expression, tz, **own)


def time(at: object) -> OnTime:
    """Return a one-time schedule. `at` is a timezone-aware datetime or a Unix timestamp in seconds.

    Raises:
        InvalidInput: `at` is neither.
    """
    return OnTime(instant_us("at", at))


def event(name: str, where: str) -> OnEvent:
    """Return a condition that fires on events called `name` that pass the filter `where`."""
    return OnEvent(check_name("event", name), where)


def change(key: str, where: str) -> OnChange:
    """Return a condition that fires when the state at `key` changes and the filter `where` passes."""
    return OnChange(check_name("key", key), where)


def declared(when: When, handler: str | None, arguments: Arguments, options: Mapping[str, Any]) -> TriggerSpec:
    """Build the complete trigger specification.

    `options` may contain `name`, `overlap`, `rows` and the options of the tasks that the trigger starts, and with
    `rows` those of a batch. To start a workflow instead, it contains `workflow`, `input` and the options of a run.

    Raises:
        InvalidInput: an option is unknown or does not apply to this trigger.
    """
    given = {option: value for option, value in options.items() if value is not None}
    # Recurring firings must not pile up, whereas events and state changes must not be lost.
    overlap = given.pop("overlap", "skip" if isinstance(when, OnCron) else "allow")
    workflow = given.pop("workflow", None)
    name = given.pop("name", handler if workflow is None else workflow)
    if workflow is not None:
        return TriggerSpec(name, when, _run(handler, arguments, workflow, given), overlap)
    if handler is None:
        raise InvalidInput("handler", "name a handler, or a published workflow with " + option("workflow", ANY_VALUE))
    rows = given.pop("rows", None)
    valid = _OPTIONS if rows is None else _OPTIONS | OPTIONS.keys()
    for named in given:
        if named not in valid:
            if named in OPTIONS:
                raise InvalidInput(named, "applies only to a batch; give " + option("rows", ANY_VALUE))
            known = ", ".join(
                sorted({*valid, "name", "overlap", "rows", "workflow", *(_CRON if isinstance(when, OnCron) else ())})
            )
            raise InvalidInput(named, f"unknown trigger option; valid options: {known}")
    if "then" in given:
        given["then"] = msgspec.to_builtins(stages_of(check_name("handler", handler), given["then"]))
    plain: Any = checked(given, "options")
    return TriggerSpec(name, when, _start(check_name("handler", handler), arguments, rows, plain), overlap)


def _start(handler: str, arguments: Arguments, rows: Sequence[object] | str | None, options: dict[str, Any]) -> Start:
    if rows is None:
        if arguments is not None and not isinstance(arguments, Mapping):
            raise InvalidInput("arguments", f"must be a mapping of names to values, not {type(arguments).__name__}")
        plain: Any = None if arguments is None else checked(dict(arguments), "arguments")
        return StartTask(handler, plain, options)
    if arguments is not None:
        raise InvalidInput("rows", "give either arguments or rows, not both")
    # Normalize to the form that the ledger returns, so that an unchanged declaration equals the stored trigger.
    given: Any = rows if isinstance(rows, str) else checked(list(rows), "rows")
    return StartBatch(handler, given, options)


def _run(handler: str | None, arguments: Arguments, workflow: object, given: dict[str, Any]) -> StartWorkflow:
    if handler is not None:
        raise InvalidInput("workflow", "give either a handler or a workflow, not both")
    for field, value in (("arguments", arguments), ("rows", given.pop("rows", None))):
        if value is not None:
            raise InvalidInput(field, "not allowed with a workflow; pass its declared inputs with input=…")
    named = check_name("workflow", workflow)
    values = given.pop("input", None)
    if values is not None and not isinstance(values, Mapping):
        raise InvalidInput("input", f"must be a mapping of names to values, not {type(values).__name__}")
    plain: Any = None if values is None else checked(dict(values), "input")
    options: Any = checked(given, "options")
    return StartWorkflow(named, plain, options)
