"""The backend that stores Django's tasks in a ledger."""

import json
import logging
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from functools import cache
from inspect import iscoroutinefunction
from itertools import count
from typing import Any, Final

import msgspec
from django.core import checks
from django.core.exceptions import ImproperlyConfigured, SynchronousOnlyOperation
from django.db import connections, transaction
from django.utils import timezone

from wsaios.bootstrap.handlers import check_keep_slot
from wsaios.definitions.calls import ATTEMPT_OPTIONS, retries
from wsaios.django.ledgers import ProjectLedger, ledger_of, transactions_at
from wsaios.django.results import (
    ASYNC_HANDLER,
    HANDLER,
    Call,
    argument_mismatch,
    positional_names,
    set_fields,
    stored_result,
    task_at,
)
from wsaios.django.task import Task
from wsaios.django.tasks_api import BaseTaskBackend, exceptions, normalize_json, signals
from wsaios.engines.invoke.blocking import is_on_event_loop
from wsaios.engines.local.slot_release import CALL
from wsaios.kernel.errors import InvalidInput, UnknownTask
from wsaios.ledger.postgres.driver.address import SCHEMA, address_of
from wsaios.sdk.client.client import Client
from wsaios.sdk.client.transaction import submit_in

_TASK_OPTIONS: Final = tuple(name for name in ATTEMPT_OPTIONS if name != "concurrency_limit")
_OPTIONS: Final = ("ledger", "database", "keep_slot", *_TASK_OPTIONS)
_DEFERRED: Final[dict[str, Call | str]] = {}
"""In a test, the calls that were enqueued in a transaction, by result id. A commit replaces each with its task id."""
_deferred_numbers: Final = count(1)


class Backend(BaseTaskBackend):  # type: ignore[misc]  # the base class is chosen at run time
    """Stores tasks in a ledger, from which ``wsaios work --app`` runs them.

    Its ``OPTIONS`` are `ledger` or `database`, and the options of `Scheduler.submit` for retries and timeouts. A task
    has one attempt unless `max_attempts` says otherwise. `keep_slot` is that of `Scheduler.handler`.
    """

    task_class = Task
    supports_defer = True
    supports_async_task = True
    supports_get_result = True
    supports_priority = True

    def __init__(self, alias: str, params: dict[str, Any]) -> None:
        super().__init__(alias, params)
        if unknown := sorted(self.options.keys() - set(_OPTIONS)):
            valid = ", ".join(sorted(_OPTIONS))
            raise ImproperlyConfigured(
                f"TASKS[{alias!r}] has the unknown option {unknown[0]!r}; valid options: {valid}"
            )
        given = {name: value for name, value in self.options.items() if name in _TASK_OPTIONS}
        self._task_options: dict[str, Any] = {"max_attempts": 1, **given}
        try:
            retries(self._task_options)
            self.keep_slot = check_keep_slot(self.options.get("keep_slot"))
        except InvalidInput as error:
            raise ImproperlyConfigured(f"TASKS[{alias!r}]: {error}") from None
        self.ledger: ProjectLedger = ledger_of(self.options)

    def enqueue(self, task: Any, args: Sequence[object], kwargs: Mapping[str, object]) -> Any:
        """Store a task, inside the open transaction if the ledger is in the same database, and return its result."""
        self.validate_task(task)
        task_at(task.module_path)
        run_after = task.run_after
        if run_after is not None and timezone.is_naive(run_after):
            run_after = timezone.make_aware(run_after)
        # The round trip turns the keys of dicts into text, as the worker will see them.
        positional, named = json.loads(json.dumps(normalize_json([args, kwargs]), allow_nan=False))
        call = Call(
            task=task.module_path,
            args=positional,
            kwargs=named,
            backend=self.alias,
            queue_name=task.queue_name,
            priority=int(task.priority),
            enqueued_at=datetime.now(UTC),
            run_after=None if run_after is None else run_after.astimezone(UTC),
            fitted=not argument_mismatch(task, positional, named),
            order_key=getattr(task, "order_key", None) or msgspec.UNSET,
            arg_names=positional_names(task, len(positional)) or msgspec.UNSET,
        )
        result = call.result(self._submit(ASYNC_HANDLER if iscoroutinefunction(task.func) else HANDLER, call))
        signals.task_enqueued.send(type(self), task_result=result)
        return result

    def get_result(self, result_id: str) -> Any:
        """Return the current result of a task. Raises ``TaskResultDoesNotExist``."""
        task_id = _DEFERRED.get(result_id, result_id)
        if isinstance(task_id, Call):
            return task_id.result(result_id)
        client = self._client()
        try:
            status = client.status(task_id)
        except UnknownTask, InvalidInput:
            raise exceptions.TaskResultDoesNotExist(result_id) from None
        if status.handler not in {HANDLER, ASYNC_HANDLER}:
            raise exceptions.TaskResultDoesNotExist(result_id)
        result = stored_result(msgspec.convert(client.arguments(task_id), Call), status, client.history(task_id))
        set_fields(result, id=result_id)
        if status.state == "succeeded":
            set_fields(result, _return_value=client.result(task_id))
        return result

    def check(self, **_: Any) -> list[checks.CheckMessage]:
        """Warn of settings with which `enqueue` would fail. ``manage.py check`` calls this."""
        database = self.ledger.database
        if database is None or getattr(connections[database], "Database").__name__ != "psycopg2":  # noqa: B009  # not in the stubs
            return []
        message = (
            f"TASKS[{self.alias!r}] keeps its tasks in the database {database!r}, which uses psycopg2, so enqueue "
            "fails inside transaction.atomic()."
        )
        hint = 'Install psycopg 3, which Django then prefers: pip install "psycopg[binary]".'
        return [checks.Warning(message, hint=hint, id="wsaios.W001")]

    def _submit(self, handler: str, call: Call) -> str:
        """Store a call, and return the id of its result."""
        arguments = msgspec.to_builtins(call)
        options = {**self._task_options, "priority": call.priority, "run_at": call.run_after}
        if call.order_key:
            options["order_key"] = call.order_key
        database = self.ledger.database
        if database is None:
            for alias in transactions_at(self.ledger.url):
                _warn_outside_transaction(self.alias, alias, self.ledger.url)
        if database is None or not connections[database].in_atomic_block:
            return self._client().submit(handler, arguments, **options).id
        if not self.ledger.is_replaced():
            return str(submit_in(connections[database], handler, arguments, **options))
        # A test's ledger is outside the database, and yet a rollback must discard the task.
        result_id = f"deferred_{next(_deferred_numbers)}"
        _DEFERRED[result_id] = call

        def submit() -> None:
            _DEFERRED[result_id] = self._client().submit(handler, arguments, **options).id

        transaction.on_commit(submit, using=database)
        return result_id

    def _client(self) -> Client:
        if CALL.get() is not None and is_on_event_loop():
            # That loop may be the one which has to answer.
            raise SynchronousOnlyOperation("In an async task, await aenqueue, aget_result or arefresh instead.")
        return self.ledger.client()


@cache
def _warn_outside_transaction(backend: str, database: str, url: str) -> None:
    """Warn once in each process. Programs may rely on the task being stored at once, so that does not change."""
    message = (
        "enqueue is outside the transaction, so the task runs even after a rollback, because WSAIOS_LEDGER or the "
        "option 'ledger' names the ledger. To make it part of the transaction, set "
        f'"OPTIONS": {{"database": "{database}"}} in TASKS[{backend!r}], without the option \'ledger\''
    )
    if (schema := address_of(url).schema) != SCHEMA:
        message += f". That selects the schema {SCHEMA!r}, so first let the tasks in {schema!r} finish"
    logging.getLogger("wsaios").warning(message)
