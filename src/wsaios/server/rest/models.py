"""The bodies that several routes share, and JSON objects for the views that are stored as arrays."""

from collections.abc import Iterable
from datetime import datetime
from typing import Annotated, Any, Final

import msgspec

from wsaios.definitions.batch_options import OPTIONS
from wsaios.kernel.reports.views import RunView, Status, StepView
from wsaios.kernel.tasks.stage import Stage
from wsaios.kernel.tasks.task import PRIORITY_INPUT_MAX, Delivery, Failure
from wsaios.server.rest.parameters import Name

NULL: Final = msgspec.Raw(b"null")
Priority = Annotated[int, msgspec.Meta(ge=-PRIORITY_INPUT_MAX, le=PRIORITY_INPUT_MAX)]
Count = Annotated[int, msgspec.Meta(ge=1, le=1_000_000)]
Seconds = Annotated[float, msgspec.Meta(ge=0)]
MaxCost = Annotated[float, msgspec.Meta(ge=0, le=1e9)]
Moment = Annotated[datetime, msgspec.Meta(tz=True)] | float


class Body(msgspec.Struct, forbid_unknown_fields=True, kw_only=True):
    """The base of request bodies. A misspelt field is an error rather than a default."""

    def given(self, *others: str) -> dict[str, Any]:
        """Return the fields that are not null, except `others`."""
        fields = msgspec.structs.asdict(self)
        return {name: value for name, value in fields.items() if value is not None and name not in others}


def with_batch_options(base: type[Body], names: Iterable[str]) -> Any:
    """Return a body that has these options of a batch beside the fields of `base`, with their declared types."""
    fields = [(name, OPTIONS[name].type, None) for name in names]
    return msgspec.defstruct(f"{base.__name__}WithBatchOptions", fields, bases=(base,), kw_only=True)


class NewStage(Stage, frozen=True, forbid_unknown_fields=True):
    """A handler that is called with each result of the previous one. A model's template is a batch's `then_prompt`.

    It holds at most `buffer` rows of a batch, and `overflow` says what happens when it is full.
    """


class TaskOptions(Body, kw_only=True):
    """The options of `Scheduler.submit` that batches have too. Times are RFC 3339 strings or Unix timestamps."""

    priority: Priority | None = None
    delay_s: Seconds | None = None
    run_at: Moment | None = None
    deadline: Moment | None = None
    expires_at: Moment | None = None
    lane: Name | None = None
    tenant: Name | None = None
    concurrency_key: Name | None = None
    concurrency_limit: Count | None = None
    traceparent: Name | None = None
    then: list[Name | NewStage] | None = None
    callback: str | None = None
    max_attempts: Count | None = None
    timeout_s: Seconds | None = None
    backoff_initial_s: Seconds | None = None
    backoff_factor: float | None = None
    backoff_max_s: Seconds | None = None
    delivery: Delivery | None = None
    resources: dict[str, float] | None = None
    costs: dict[str, float] | None = None

    def given(self, *others: str) -> dict[str, Any]:
        """Return the options that are not null, as plain values."""
        options = super().given(*others)
        if self.then:
            options["then"] = msgspec.to_builtins(self.then)
        return options


class NewTask(TaskOptions, kw_only=True):
    """A call of a handler. Times are RFC 3339 strings or Unix timestamps."""

    handler: Name
    arguments: dict[str, Any] = msgspec.field(default_factory=dict)
    idempotency_key: Name | None = None
    order_key: Name | None = None
    max_cost: MaxCost | None = None
    depends_on: Annotated[list[str], msgspec.Meta(max_length=10_000)] | None = None


class Accepted(msgspec.Struct):
    """Work that is on disk. `url` is the path that gives its state."""

    id: str
    url: str


class Error(msgspec.Struct):
    """Why work did not succeed."""

    kind: str
    message: str
    traceback: str


class Task(Status, frozen=True):
    """A task. `result` is null until it has succeeded, in lists, and if the key may not read it (`result_hidden`)."""

    failure: Error | None = None  # type: ignore[assignment]  # the same fields, as an object
    result: msgspec.Raw = msgspec.field(default_factory=lambda: NULL)
    result_hidden: bool | msgspec.UnsetType = msgspec.UNSET


class Run(RunView, frozen=True):
    """A workflow run. `result` is null until it has succeeded, and in lists. Only a list can have `awaited_events`."""

    failure: Error | None = None  # type: ignore[assignment]  # the same fields, as an object
    result: msgspec.Raw = msgspec.field(default_factory=lambda: NULL)
    awaited_events: list[str] | msgspec.UnsetType = msgspec.UNSET


class Step(StepView, frozen=True):
    """A step of a workflow run."""

    failure: Error | None = None  # type: ignore[assignment]  # the same fields, as an object


def error_of(failure: Failure | None) -> Error | None:
    """Convert a failure."""
    return None if failure is None else Error(failure.kind, failure.message, failure.traceback)


def task_of(status: Status, result: bytes | None = None) -> Task:
    """Convert a task's status and its result as JSON."""
    return Task(**_fields(status), result=msgspec.Raw(result) if result else NULL)


def run_of(view: RunView, result: bytes | None = None) -> Run:
    """Convert a run's status and its result as JSON."""
    return Run(**_fields(view), result=msgspec.Raw(result) if result else NULL)


def step_of(view: StepView) -> Step:
    """Convert a step's status."""
    return Step(**_fields(view))


def _fields(view: Status | RunView | StepView) -> dict[str, Any]:
    return msgspec.structs.asdict(view) | {"failure": error_of(view.failure)}
