"""Build the task, batch or workflow run that a trigger starts when it fires."""

from collections.abc import Callable, Collection, Mapping
from datetime import UTC, tzinfo
from typing import Any, Final, NamedTuple

import msgspec

from wsaios.definitions.batch_definitions import Specs
from wsaios.definitions.batch_options import CHANGEABLE, OPTIONS
from wsaios.definitions.callbacks import move_callback_to_batch
from wsaios.definitions.calls import (
    ATTEMPT_OPTIONS,
    CALL_OPTIONS,
    TaskBuilder,
    check_integer,
    check_name,
    seconds,
    with_defaults,
)
from wsaios.definitions.workflow.batches import Draft, PreparedBatch
from wsaios.definitions.workflow.budget import Budget
from wsaios.definitions.workflow.inputs import bind_input, check_given, with_run_options
from wsaios.definitions.workflow.plan import WorkflowPlan
from wsaios.definitions.workflow.template import expressions_in, filled, prepared
from wsaios.kernel.codec.json_value import JsonValue, checked
from wsaios.kernel.errors import InvalidInput, MissingExtra
from wsaios.kernel.expression import Expression
from wsaios.kernel.reports.views import moment as utc
from wsaios.kernel.tasks.signature import check_names as check_arguments
from wsaios.kernel.tasks.task import MAX_PAYLOAD_BYTES, HandlerSpec, NewTask
from wsaios.kernel.workflows.run import NewRun
from wsaios.kernel.workflows.trigger import (
    Occurrence,
    OnCron,
    OnTime,
    Start,
    StartBatch,
    StartTask,
    StartWorkflow,
    TriggerSpec,
    scheduled_key,
)

MAX_ROWS: Final = 10_000
"""A firing is a single commit, so its size is limited to avoid delaying other commits."""
_AFTER: Final = ("deadline_after_s", "expires_after_s")
_UNSUPPORTED_OPTIONS: Final = ("run_at", "deadline", "expires_at", "idempotency_key", "depends_on", "traceparent")
_RUN_OPTIONS: Final = ("priority", "tenant", "callback", "max_cost")
_TIME_VARIABLES: Final = {("trigger",), ("trigger", "date"), ("trigger", "at"), ("trigger", "at_us")}
_BUILDER: Final = TaskBuilder(MAX_PAYLOAD_BYTES)
_encode: Final = msgspec.json.Encoder().encode


class PreparedTarget(NamedTuple):
    """A trigger's target with its expressions compiled."""

    start: Start
    given: Any
    """The compiled arguments, rows or input. None means that the event or state change supplies them."""
    batch: PreparedBatch | None = None
    zone: tzinfo = UTC
    """The time zone of `trigger.date`."""


def given_of(start: Start) -> Any:
    """Return the target's arguments, rows or input as they were declared."""
    if isinstance(start, StartWorkflow):
        return start.input
    return start.rows if isinstance(start, StartBatch) else start.arguments


def known_of(spec: TriggerSpec) -> Any:
    """Return the arguments, rows or input known before the trigger fires, or None if the firing supplies them."""
    given = given_of(spec.start)
    return {} if given is None and isinstance(spec.when, OnCron | OnTime) else given


def input_flaw(spec: TriggerSpec, plan: WorkflowPlan) -> str:
    """Return why a workflow version refuses a trigger's input. Empty if it fits, or if only a firing can show that."""
    given = known_of(spec)
    try:
        if isinstance(given, dict):
            check_given(plan.definition, given)
    except InvalidInput as error:
        return error.reason
    except MissingExtra as error:
        return str(error)
    return ""


def check_call(spec: TriggerSpec, handler: HandlerSpec) -> None:
    """Check the trigger's argument names against the handler's parameters.

    Raises:
        InvalidInput: an argument is missing or unknown. For a batch, the error also names the row.
    """
    given = known_of(spec)
    if isinstance(spec.start, StartBatch) and batch_options_of(spec.start).keys() - CHANGEABLE:
        # Its rows are columns, from which the options build the arguments.
        return
    if isinstance(given, dict):
        check_arguments(given, handler)
    for number, row in enumerate(given if isinstance(given, list) else (), start=1):
        try:
            check_arguments(row, handler)
        except InvalidInput as error:
            raise error.in_row(number) from error


def prepare(start: Start, compiled: Callable[[str], Expression], roots: tuple[str, ...]) -> PreparedTarget:
    """Validate a trigger's target and compile its expressions, which may use the variables in `roots`.

    Raises:
        InvalidInput: an option, the rows or an expression is invalid.
        MissingExtra: the target has expressions, but the expression library is not installed.
    """
    given = given_of(start)
    ready = prepared(given, compiled)
    for expression in expressions_in(ready):
        check_names(expression, roots)
    if isinstance(start, StartBatch):
        whole_text = isinstance(given, str) and isinstance(ready, str)
        if whole_text or not isinstance(given, str | list):
            raise InvalidInput("rows", "must be a list of mappings, or one expression such as ${ event.data.items }")
        if isinstance(given, list):
            _check_rows(given)
    if isinstance(start, StartWorkflow):
        _check_run(start)
    elif isinstance(start, StartBatch):
        _template(start.handler, start.options, 0)
        batch = PreparedBatch(batch_options_of(start), compiled)
        for expression in batch.expressions():
            check_names(expression, roots)
        batch.check(start.handler, start.options.get("then"), lambda _: None)
        return PreparedTarget(start, ready, batch)
    else:
        _call(start.handler, {}, start.options, None, 0)
    return PreparedTarget(start, ready)


def check_names(expression: Expression, roots: tuple[str, ...]) -> None:
    """Reject an expression that uses a variable not in `roots`.

    Raises:
        InvalidInput: a variable is unknown. The message lists the available ones.
    """
    for reference in expression.references:
        if reference.path[0] not in roots:
            raise InvalidInput(
                f"expression {expression.source!r:.200}",
                f"unknown variable {reference.path[0]!r}; available variables: {', '.join(roots)}",
            )


def reads_time(target: PreparedTarget) -> bool:
    """Return whether a target's input depends on the date or time of the firing."""
    return not _variables_in(target).isdisjoint(_TIME_VARIABLES)


def reads_name(target: PreparedTarget) -> bool:
    """Return whether a target's input uses ``trigger.name``, and so means different work under another name."""
    return ("trigger", "name") in _variables_in(target)


def _variables_in(target: PreparedTarget) -> set[tuple[str, ...]]:
    expressions = list(expressions_in(target.given))
    if target.batch is not None:
        expressions += target.batch.expressions()
    return {reference.path[:2] for expression in expressions for reference in expression.references}


def context_of(name: str, moment: Occurrence, zone: tzinfo) -> dict[str, JsonValue]:
    """Return the variables that expressions can read for one firing of the trigger `name`."""
    at = utc(moment.at_us)
    date = at.astimezone(zone).date().isoformat()
    key = scheduled_key(name, moment.at_us) if moment.backfill_role == "past" else moment.key
    context: dict[str, JsonValue] = {
        "trigger": {"name": name, "at": at.isoformat(), "date": date, "at_us": moment.at_us, "key": key}
    }
    if moment.event is not None:
        context["event"] = moment.event
    if moment.change is not None:
        context["change"] = moment.change
    return context


def call_of(
    ready: PreparedTarget, moment: Occurrence, name: str, spec: HandlerSpec | None, now_us: int, budget: Budget | None
) -> NewTask:
    """Build the task for one firing.

    Raises:
        InvalidInput: the arguments or options are invalid.
        ExpressionFailed: an expression cannot be evaluated.
    """
    start = ready.start
    assert isinstance(start, StartTask)  # checked by the caller
    takes = spec.accepts if spec is not None else None
    return _call(start.handler, _values_for(ready, moment, name, takes, budget), start.options, spec, now_us)


def batch_of(
    ready: PreparedTarget, moment: Occurrence, name: str, specs: Specs, now_us: int, budget: Budget | None
) -> Draft:
    """Build the batch for one firing.

    Raises:
        InvalidInput: the rows or options are invalid.
        ExpressionFailed: an expression cannot be evaluated.
    """
    start = ready.start
    batch = ready.batch
    context = context_of(name, moment, ready.zone)
    assert isinstance(start, StartBatch)  # checked by the caller
    assert batch is not None
    rows = _check_rows(filled(ready.given, context, budget))
    spec = specs(start.handler)
    template = _template(start.handler, with_defaults(start.options, spec), now_us)
    draft = batch.draft(template, move_callback_to_batch(template, {"name": name}), context, specs, budget)
    draft.batch.key = f"trigger {moment.key}"
    columns = batch.columns(context, budget)
    for number, row in enumerate(rows, start=1):
        try:
            draft.add(_BUILDER.encode(row | columns, None if draft.definition.renders else spec))
        except InvalidInput as error:
            raise error.in_row(number) from error
    return draft


def run_of(ready: PreparedTarget, moment: Occurrence, name: str, plan: WorkflowPlan, budget: Budget | None) -> NewRun:
    """Build the run of `plan` for one firing. `check_run` validates its input against the definition later.

    Raises:
        InvalidInput: the input is not a JSON mapping, or an option is invalid.
        ExpressionFailed: an expression cannot be evaluated.
    """
    values = _values_for(ready, moment, name, plan.definition.input, budget)
    if not isinstance(values, dict):
        raise InvalidInput("input", f"must be a mapping of names to values, not {type(values).__name__}")
    return with_run_options(NewRun(plan, _encode(checked(values, "input")).decode()), ready.start.options)


def check_run(new: NewRun) -> NewRun:
    """Validate the run's input, fill in the definition's defaults, and return the same run.

    Raises:
        InvalidInput: the input does not match the definition. The message lists every problem.
        MissingExtra: the schema validator is not installed.
    """
    values = bind_input(new.plan.definition, msgspec.json.decode(new.input))
    new.input = _encode(values).decode()
    return new


def _values_for(
    ready: PreparedTarget, moment: Occurrence, name: str, takes: Collection[str] | None, budget: Budget | None
) -> Any:
    """Return the declared values, evaluated, or else the event's data or the fields of the state change.

    The fields of a state change are limited to the names in `takes`, unless that is None.
    """
    given: Any = filled(ready.given, context_of(name, moment, ready.zone), budget)
    if given is None:
        given = (moment.event or {}).get("data") or {}
        if moment.change is not None:
            given = {name: value for name, value in moment.change.items() if takes is None or name in takes}
    return given


def _check_run(start: StartWorkflow) -> None:
    check_name("workflow", start.workflow)
    if start.input is not None and not isinstance(start.input, dict):
        raise InvalidInput("input", f"must be a mapping of names to values, not {type(start.input).__name__}")
    for option in start.options:
        if option not in _RUN_OPTIONS:
            raise InvalidInput(option, f"unknown option for a triggered run; valid options: {', '.join(_RUN_OPTIONS)}")
    with_run_options(NewRun(None, ""), start.options)


def batch_options_of(start: StartBatch) -> dict[str, Any]:
    """Return the options that apply to a trigger's batch as a whole."""
    return {name: value for name, value in start.options.items() if name in OPTIONS and value is not None}


def _template(handler: str, options: Mapping[str, Any], now_us: int) -> NewTask:
    """Return the task that the rows of a batch are copies of."""
    return _call(handler, {}, {name: value for name, value in options.items() if name not in OPTIONS}, None, now_us)


def _call(
    handler: str, arguments: Mapping[str, object], options: Mapping[str, Any], spec: HandlerSpec | None, now_us: int
) -> NewTask:
    for option in _UNSUPPORTED_OPTIONS:
        if options.get(option) is not None:
            known = ", ".join(sorted({*CALL_OPTIONS, *ATTEMPT_OPTIONS, *_AFTER, "max_cost"} - {*_UNSUPPORTED_OPTIONS}))
            raise InvalidInput(option, f"not supported for triggered tasks; valid options: {known}")
    plain = {key: value for key, value in options.items() if key not in _AFTER}
    new = _BUILDER.build(handler, arguments, plain, spec, now_us)
    deadline_s, expires_s = (options.get(option) for option in _AFTER)
    if deadline_s is not None:
        new.deadline_us = now_us + int(seconds("deadline_after_s", deadline_s) * 1e6)
    if expires_s is not None:
        new.expires_us = now_us + int(seconds("expires_after_s", expires_s) * 1e6)
    return new


def _check_rows(rows: object) -> list[dict[str, JsonValue]]:
    if not isinstance(rows, list):
        raise InvalidInput("rows", f"must be a list of mappings, not {type(rows).__name__}")
    check_integer("number of rows", len(rows), 0, MAX_ROWS)
    for number, row in enumerate(rows, start=1):
        if not isinstance(row, dict):
            raise InvalidInput(f"row {number}", f"must be a mapping of names to values, not {type(row).__name__}")
    return rows
