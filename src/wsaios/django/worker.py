"""The two handlers that run Django's tasks: one for plain functions, and one for coroutines."""

import traceback
from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from typing import Any, Final

import msgspec
from asgiref.sync import sync_to_async
from django.core.exceptions import ImproperlyConfigured
from django.db import connections
from django.utils import timezone

from wsaios.django.backend import Backend
from wsaios.django.ledgers import is_test_run
from wsaios.django.results import ASYNC_HANDLER, HANDLER, Call, argument_mismatch, class_path_of, set_fields
from wsaios.django.tasks_api import InvalidTask, base, normalize_json, package, signals
from wsaios.engines.invoke.context import Context
from wsaios.engines.invoke.context_internals import attempts_of
from wsaios.engines.invoke.failures import store_kind_as
from wsaios.engines.invoke.verdicts import GiveUp, RetryAfter
from wsaios.engines.local.django_connections import close_dropped_connections
from wsaios.engines.local.slot_release import set_keep_slot
from wsaios.sdk.embedded.scheduler import Scheduler

_LONGEST_DEPLOY: Final = timedelta(minutes=15)
_RETRY_S: Final = 2.0


def scheduler_for(alias: str, options: Mapping[str, Any]) -> Scheduler:
    """Return a scheduler with both handlers, on the ledger of a backend."""
    backend = package.task_backends[alias]
    if not isinstance(backend, Backend):
        raise ImproperlyConfigured(f"TASKS[{alias!r}]['BACKEND'] must be 'wsaios.django.Backend'")
    scheduler = Scheduler(backend.ledger.url_in_use(), **options)
    scheduler.add_handler(HANDLER, run_task)
    scheduler.add_handler(ASYNC_HANDLER, run_async_task)
    return scheduler


def run_task(context: Context, **call: Any) -> Any:
    """Run a task that is a plain function. The arguments are those of `Call`."""
    result = _started(context, call)
    signals.task_started.send(Backend, task_result=result)
    try:
        value = normalize_json(result.task.func(*_arguments(result), **result.kwargs))
    except (Exception, SystemExit) as error:
        # Django's receiver logs the exception that is being handled.
        if _record_failure(result, error, context):
            signals.task_finished.send(Backend, task_result=result)
        raise
    _record_success(result, value)
    signals.task_finished.send(Backend, task_result=result)
    return value


async def run_async_task(context: Context, **call: Any) -> Any:
    """Run a task that is a coroutine function. The arguments are those of `Call`."""
    result = _started(context, call)
    try:
        # All coroutines share a connection that stays open, and by default a task has no second attempt.
        await sync_to_async(close_dropped_connections)()
        await signals.task_started.asend(Backend, task_result=result)
        try:
            value = normalize_json(await result.task.func(*_arguments(result), **result.kwargs))
        except (Exception, SystemExit) as error:
            if _record_failure(result, error, context):
                await sync_to_async(signals.task_finished.send)(Backend, task_result=result)
            raise
        _record_success(result, value)
        await signals.task_finished.asend(Backend, task_result=result)
        return value
    finally:
        if is_test_run():
            # The thread that runs the queries of coroutines outlives the test, and Django could not drop its database.
            await sync_to_async(connections.close_all)()


def _started(context: Context, call: dict[str, Any]) -> Any:
    """Return the result of a task whose attempt begins now.

    Raises:
        RetryAfter: the task is recent, and this process cannot import it or has other parameters for it. A deploy is
            probably in progress.
    """
    stored = msgspec.convert(call, Call)
    now = datetime.now(UTC)
    is_recent = now - stored.enqueued_at < _LONGEST_DEPLOY
    try:
        result = stored.result(context.task_id, "RUNNING", [now] * context.attempt)
    except InvalidTask as error:
        if isinstance(error.__cause__, ImportError | AttributeError) and is_recent:
            raise RetryAfter(_RETRY_S, f"waiting for a worker with newer code, because {error}") from error
        raise
    if is_recent and stored.fitted and (mismatch := argument_mismatch(result.task, stored.args, stored.kwargs)):
        raise RetryAfter(_RETRY_S, f"waiting for a worker with another version of {stored.task}: {mismatch}")
    # The tasks of all backends share two handlers.
    set_keep_slot(keep_slot=getattr(result.task.get_backend(), "keep_slot", None))
    return result


def _arguments(result: Any) -> list[Any]:
    return [base.TaskContext(task_result=result), *result.args] if result.task.takes_context else [*result.args]


def _record_success(result: Any, value: object) -> None:
    set_fields(result, status=base.TaskResultStatus.SUCCESSFUL, finished_at=timezone.now(), _return_value=value)


def _record_failure(result: Any, error: BaseException, context: Context) -> bool:
    """Note an exception, and return whether the task fails because of it. Otherwise it runs again."""
    store_kind_as(error, class_path_of(error).removeprefix("builtins."))
    is_last = attempts_of(context)[0].last
    if isinstance(error, RetryAfter) or not (is_last or isinstance(error, GiveUp)):
        return False
    text = "".join(traceback.format_exception(error))
    result.errors.append(base.TaskError(exception_class_path=class_path_of(error), traceback=text))
    set_fields(result, status=base.TaskResultStatus.FAILED, finished_at=timezone.now())
    return True
