"""Convert calls to and from intake records, which clients enqueue in the ledger for a scheduler to admit.

The client validates the options. The scheduler then checks the call against its handler and its size limit.
"""

from collections.abc import Mapping
from typing import Any, Final

import msgspec

from wsaios.definitions.calls import CALL_DEFAULTS, TaskBuilder, check_name, set_option
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.tasks.intake import IntakeTask
from wsaios.kernel.tasks.signature import check_names
from wsaios.kernel.tasks.task import HandlerSpec, NewTask, effective_order_key

_TRACKED_OPTIONS: Final = (*CALL_DEFAULTS, "run_at")
_NAMES: Final = msgspec.json.Decoder(dict[str, msgspec.Raw])


def intake_task(
    calls: TaskBuilder,
    handler: str,
    arguments: bytes,
    options: Mapping[str, Any],
    defaults: dict[str, Any] | None = None,
    *,
    fits_caller: bool = False,
) -> IntakeTask:
    """Build the intake record for a call, validating all that does not depend on the handler.

    `arguments` is already encoded as JSON.

    Raises:
        InvalidInput: the handler name or an option is invalid.
    """
    new = NewTask(check_name("handler", handler), arguments)
    # Keep delays relative: they are measured on the server's clock, which may differ from this one.
    calls.choose(new, options, 0)
    given = tuple(option for option in _TRACKED_OPTIONS if options.get(option) is not None)
    return IntakeTask(new, given, defaults, fits_caller)


def intake_from_task(new: NewTask) -> IntakeTask:
    """Build the intake record for a task that already has its handler's defaults, so they are not applied again."""
    return IntakeTask(new, tuple(option for option in _TRACKED_OPTIONS if option != "delay_s"))


def names_order_key(record: IntakeTask) -> bool:
    """Return whether the call has an order key, or its handler has one by default, as far as the client knows."""
    return bool(effective_order_key(record.task.order_key, record.defaults))


def intake_template(calls: TaskBuilder, handler: str, options: Mapping[str, Any]) -> IntakeTask:
    """Build the template that all rows of a batch share. It has no arguments.

    Raises:
        InvalidInput: the handler name or an option is invalid, or an option applies only to single tasks.
    """
    if options.get("depends_on"):
        raise InvalidInput("depends_on", "a batch does not support depends_on; use it on single tasks")
    return intake_task(calls, handler, b"{}", options)


def task_from_intake(record: IntakeTask, spec: HandlerSpec | None, max_payload_bytes: int, at_us: int) -> NewTask:
    """Return the task of an intake record, with the handler's defaults for options that the caller did not set.

    `at_us` is the time at which the record was enqueued.

    Raises:
        InvalidInput: the arguments do not match the handler, or exceed `max_payload_bytes`.
    """
    new = record.task
    new.due_us = record.due_us(at_us)
    if len(new.payload) > max_payload_bytes:
        reason = f"{len(new.payload)} bytes as JSON; this scheduler accepts at most {max_payload_bytes}"
        raise InvalidInput("arguments", reason)
    defaults = (record.defaults or {}) if spec is None else spec.calls
    for option, value in defaults.items():
        if option not in record.given and not (option == "delay_s" and "run_at" in record.given):
            set_option(new, option, value, at_us)
    # The caller may have been deployed before the workers. Its task is already acknowledged, so it waits for them.
    if spec is not None and not record.fits_caller and (spec.required or spec.accepts is not None):
        check_names(_NAMES.decode(new.payload), spec)
    return new
