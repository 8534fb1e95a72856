"""Convert between Django's tasks and results, and what the ledger stores."""

import builtins
from collections.abc import Mapping, Sequence
from datetime import datetime
from functools import lru_cache
from pkgutil import resolve_name
from typing import Any, Final

import msgspec
from django.conf import settings
from django.utils import timezone

from wsaios.django.task import Task
from wsaios.django.tasks_api import InvalidTask, base
from wsaios.engines.invoke.signatures.annotations import signature_of
from wsaios.kernel.errors import TaskFailed
from wsaios.kernel.reports.views import Status, Transition
from wsaios.kernel.tasks.task import Failure
from wsaios.kernel.tasks.task_names import DJANGO_ASYNC_HANDLER, DJANGO_HANDLER

HANDLER: Final = DJANGO_HANDLER
ASYNC_HANDLER: Final = DJANGO_ASYNC_HANDLER
_STATUSES: Final = {"running": "RUNNING", "succeeded": "SUCCESSFUL"} | dict.fromkeys(
    ("failed", "cancelled", "expired", "lost"), "FAILED"
)
_CLASS_PATHS: Final = {"GiveUp": "wsaios.GiveUp", "TimedOut": "builtins.TimeoutError"}
_signature: Final = lru_cache(maxsize=1024)(signature_of)


class Call(msgspec.Struct, frozen=True):
    """The arguments of `HANDLER` and `ASYNC_HANDLER`: one enqueued call of a Django task.

    Attributes:
        task: The task's ``module_path``.
        fitted: Whether the arguments fitted the function in the code that enqueued it.
        order_key: Not stored if there is none.
        arg_names: The parameter names of `args`, so that a search needn't import the task. Not stored if empty.
    """

    task: str
    args: list[Any]
    kwargs: dict[str, Any]
    backend: str
    queue_name: str
    priority: int
    enqueued_at: datetime
    run_after: datetime | None = None
    fitted: bool = False
    order_key: str | msgspec.UnsetType = msgspec.UNSET
    arg_names: list[str] | msgspec.UnsetType = msgspec.UNSET

    def result(self, result_id: str, status: str = "READY", starts: Sequence[datetime] = ()) -> Any:
        """Return the call's ``TaskResult``, without an outcome. `starts` are the times at which its attempts began."""
        task = task_at(self.task).using(
            priority=self.priority,
            queue_name=self.queue_name,
            run_after=for_django(self.run_after),
            backend=self.backend,
        )
        if self.order_key and isinstance(task, Task):
            task = task.using(order_key=self.order_key)
        return base.TaskResult(
            task=task,
            id=result_id,
            status=base.TaskResultStatus(status),
            enqueued_at=for_django(self.enqueued_at),
            started_at=for_django(starts[0]) if starts else None,
            last_attempted_at=for_django(starts[-1]) if starts else None,
            finished_at=None,
            args=self.args,
            kwargs=self.kwargs,
            backend=self.backend,
            errors=[],
            # Django counts the attempts by these. The ledger does not record which worker ran one.
            worker_ids=["wsaios"] * len(starts),
        )


def task_at(path: str) -> Any:
    """Import a Django task. Raises ``InvalidTask`` for anything else, so that no other function can be called."""
    try:
        task = resolve_name(path)
    except (ImportError, AttributeError, ValueError) as error:
        raise InvalidTask(f"{path} cannot be imported: {error}") from error
    if not isinstance(task, base.Task):
        raise InvalidTask(f"{path} is not a task, so a worker cannot find it; write @task above the function")
    return task


def positional_names(task: Any, count: int) -> list[str]:
    """Return the parameter names of a task's first `count` positional arguments. Those in ``*args`` have none."""
    try:
        parameters = _signature(task.func).parameters.values()
    except TypeError, ValueError:
        return []
    names = [parameter.name for parameter in parameters if parameter.kind < parameter.VAR_POSITIONAL]
    first = 1 if task.takes_context else 0
    return names[first : first + count]


def argument_mismatch(task: Any, args: Sequence[object], kwargs: Mapping[str, object]) -> str:
    """Return why the signature of a task's function does not take these arguments, or "" if it does."""
    context = [None] if task.takes_context else []
    try:
        _signature(task.func).bind(*context, *args, **kwargs)
    except (TypeError, ValueError) as error:
        return str(error)
    return ""


def stored_result(call: Call, status: Status, history: Sequence[Transition]) -> Any:
    """Return the ``TaskResult`` of a task in the ledger, without its return value."""
    times = [transition.at for transition in history if transition.to_state == "running"]
    # A start that was undone, as by a shutdown, is no attempt.
    starts = times[-status.attempt :] if status.attempt else []
    result = call.result(status.id, _STATUSES.get(status.state, "READY"), starts)
    set_fields(result, finished_at=for_django(status.ended_at))
    if result.status == "FAILED":
        failure = status.failure or Failure(status.state, status.reason or "")
        path = _class_path(failure.kind)
        result.errors.append(base.TaskError(exception_class_path=path, traceback=failure.traceback or f"{failure}\n"))
    return result


def set_fields(result: Any, **fields: object) -> None:
    """Change a ``TaskResult``. It is frozen, and Django's own backends change it in this way too."""
    for name, value in fields.items():
        object.__setattr__(result, name, value)


def for_django(moment: datetime | None) -> datetime | None:
    """Return an aware time as Django would: naive and local if ``USE_TZ`` is off."""
    return moment if moment is None or settings.USE_TZ else timezone.make_naive(moment)


def class_path_of(error: BaseException) -> str:
    """Return the path by which Django imports the class of an exception."""
    return f"{type(error).__module__}.{type(error).__qualname__}"


def _class_path(kind: str) -> str:
    """Return a class path for the kind of a failure. For a class that is not built in, the kind is that path."""
    if "." in kind:
        return kind
    if hasattr(builtins, kind):
        return f"builtins.{kind}"
    return _CLASS_PATHS.get(kind, f"{TaskFailed.__module__}.{TaskFailed.__name__}")
