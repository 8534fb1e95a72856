"""Log the tasks and workflow runs that fail for good through `logging`, where error trackers see them.

A failure is logged once. If its exception is still alive, as in a thread or a coroutine, the engine logs it where the
handler ran and marks the outcome as `logged`. The scheduler logs every other failure from what the ledger stores.

Exceptions from threads and coroutines keep their real stack frames. For process pools, micro-batches, models and
exceptions that contain a secret, the record has a substitute exception with the same class name and the traceback as
text.
"""

import logging
import threading
import time
import traceback
from contextlib import suppress
from functools import lru_cache
from typing import Final, NamedTuple

import msgspec

from wsaios.config.secrets import without_secrets
from wsaios.engines.invoke.execution import Execution
from wsaios.engines.invoke.failures import user_frames
from wsaios.kernel.errors import NotRunning
from wsaios.kernel.ids import encode
from wsaios.kernel.ports.engine import Ended, Verdict
from wsaios.kernel.providers.stored_response import stored_response
from wsaios.kernel.tasks.task import Failure
from wsaios.kernel.tasks.task_names import task_name
from wsaios.kernel.workflows.run import Run

MAX_RECORDS: Final = 10
"""How many failures of one handler and kind get a record of their own in each period."""
PERIOD_S: Final = 60.0
_LOGGER_NAME: Final = "wsaios.tasks"
"""The logger is created on first use, because `dictConfig` disables those that already exist."""
_RUN_LOGGER_NAME: Final = "wsaios.runs"
_OUTCOMES: Final = {logging.ERROR: "failed", logging.WARNING: "will run again"}


class ReportedFailure(Exception):
    """Takes the place of an exception that was raised in another process, or whose text holds a secret."""


class FailedTask(NamedTuple):
    """A failure to log. Its `level` is ERROR if the task has failed for good, and WARNING if it runs again."""

    level: int
    task: int
    handler: str
    tenant: str
    failure: Failure


class _Group(msgspec.Struct, frozen=True):
    """The failures that count as repeats of each other."""

    level: int
    handler: str
    name: str
    kind: str


class _Repeats(msgspec.Struct):
    """The failures of one group in the current period."""

    count: int = 0
    last_task: int = 0


class FailureLog:
    """Logs failures, and sums up those beyond `MAX_RECORDS`. Any thread may use it."""

    def __init__(self, *, enabled: bool) -> None:
        self._enabled = enabled
        self._lock = threading.Lock()
        self._repeats: dict[_Group, _Repeats] = {}
        self._period_end_s = 0.0
        self._timer: threading.Timer | None = None

    def raised(self, run: Execution, error: BaseException, end: Ended) -> None:
        """Log the exception of a call with a single attempt, if it is certain that its task fails because of it."""
        attempt = run.attempts[0]
        is_final = end.verdict == Verdict.GIVEN_UP or (end.verdict == Verdict.FAILED and attempt.last)
        # The scheduler ignores the outcome of a cancelled call, and runs a task again after Ctrl-C.
        if attempt.batch or run.cancelled or not is_final or not isinstance(error, Exception) or end.failure is None:
            return
        if isinstance(error, NotRunning):
            # A scheduler that stops may have queued the task again. If not, it logs the failure itself.
            return
        end.logged = True
        self.log(
            FailedTask(logging.ERROR, attempt.task, run.work.handler, attempt.tenant, end.failure),
            attempt.payload,
            error,
        )

    def run_ended(self, run: Run) -> None:
        """Log a workflow run if it has failed."""
        if run.failure is not None and self._enabled:
            _log_run(run, run.failure)

    def end_period(self) -> None:
        """Log how many failures got no record of their own, and start to count anew."""
        with self._lock:
            groups = self._repeats
            self._repeats = {}
            self._period_end_s = time.monotonic() + PERIOD_S
            if self._timer is not None:
                self._timer.cancel()
                self._timer = None
        for group, repeats in groups.items():
            if repeats.count > MAX_RECORDS:
                template = f"%d more of the tasks of %s {_OUTCOMES[group.level]} after %s; the last one was %s"
                values = (repeats.count - MAX_RECORDS, group.name, group.kind, encode(repeats.last_task))
                with suppress(Exception):  # logging handlers are user code
                    logging.getLogger(_LOGGER_NAME).log(
                        group.level, template, *values, extra={"handler": group.handler}
                    )

    def log(self, failed: FailedTask, arguments: bytes = b"", error: Exception | None = None) -> None:
        """Log one failure. The task's `arguments` are used only to find its name."""
        level, task, handler, tenant, failure = failed
        logger = logging.getLogger(_LOGGER_NAME)
        if not self._enabled or not logger.isEnabledFor(level):
            return
        name = task_name(handler, arguments)
        if self._count(_Group(level, handler, name, failure.kind), task) > MAX_RECORDS:
            return
        template = f"task %s of %s {_OUTCOMES[level]}: %s"
        values = (encode(task), name, _encodable(without_secrets(str(failure))))
        fields = {"task": encode(task), "handler": handler, "tenant": tenant}
        with suppress(Exception):  # logging handlers and the exception's own methods are user code
            record = logger.makeRecord(logger.name, level, __file__, 0, template, values, None, extra=fields)
            if level == logging.ERROR:
                shown, text = _from_stored(failure) if error is None else _from_raised(error, failure)
                record.exc_text = _encodable(text)
                record.exc_info = (type(shown), shown, shown.__traceback__)
            logger.handle(record)

    def _count(self, group: _Group, task: int) -> int:
        """Count a failure, and return how many of its group this period has had."""
        if time.monotonic() >= self._period_end_s:
            self.end_period()
        with self._lock:
            repeats = self._repeats.setdefault(group, _Repeats())
            repeats.count += 1
            repeats.last_task = task
            if repeats.count > MAX_RECORDS and self._timer is None:
                self._timer = threading.Timer(self._period_end_s - time.monotonic(), self.end_period)
                self._timer.daemon = True
                with suppress(RuntimeError):  # without a thread, the next failure or the shutdown ends the period
                    self._timer.start()
            return repeats.count


def _log_run(run: Run, failure: Failure) -> None:
    """Log a failed run. The failure's message names the step and the cause."""
    name = encode(run.id, "run")
    cause = _encodable(without_secrets(failure.message))
    fields = {"run": name, "workflow": run.name, "tenant": run.tenant}
    with suppress(Exception):  # logging handlers are user code
        logging.getLogger(_RUN_LOGGER_NAME).error("run %s of %s failed: %s", name, run.name, cause, extra=fields)


def _encodable(text: str) -> str:
    """Escape lone surrogates, as in an undecodable file name. A log file in UTF-8 would drop the whole record."""
    return text.encode(errors="backslashreplace").decode()


def _from_raised(error: Exception, failure: Failure) -> tuple[Exception, str]:
    """Return the exception for a log record, and its traceback without secrets."""
    text = "".join(traceback.format_exception(type(error), error, user_frames(error.__traceback__))).rstrip()
    redacted = without_secrets(text)
    if redacted == text:
        return error, text
    # Error trackers read the exception itself, and not the text.
    return _class_named(failure.kind)(failure.message).with_traceback(error.__traceback__), redacted


def _from_stored(failure: Failure) -> tuple[Exception, str]:
    """Return an exception that stands for a stored failure, and the text of its traceback."""
    error = _class_named(failure.kind)(without_secrets(failure.message))
    # A model's failure has the server's response in place of a traceback, and its message already quotes that.
    if not failure.traceback or stored_response(failure.traceback) is not None:
        return error, without_secrets(str(failure))
    text = without_secrets(failure.traceback).rstrip()
    error.add_note(text)
    return error, text


@lru_cache(maxsize=256)
def _class_named(kind: str) -> type[Exception]:
    """Return a `ReportedFailure` with the name of the original class, by which error trackers group their events."""
    return type(kind, (ReportedFailure,), {"__module__": "builtins"})
