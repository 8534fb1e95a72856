"""Take a `Cancellation` through the stages of a step as the journal does, without a scheduler."""

import asyncio
from concurrent.futures import Future
from contextlib import contextmanager
from types import SimpleNamespace

from wsaios.engines.invoke.durable.call_status import CallStatus
from wsaios.engines.invoke.durable.chains import current_chain, moment
from wsaios.engines.invoke.durable.errors import Origin, from_step, origins, report_of
from wsaios.engines.invoke.durable.names import ENCLOSING, Enclosing
from wsaios.engines.invoke.durable.step_errors import StepErrors
from wsaios.engines.invoke.durable.stopping.cancellation import Cancellation
from wsaios.engines.invoke.leader import Leader
from wsaios.kernel.functions.durable import StepPage, StepRecord

TASK = 1


class Call(Leader):
    """One call of a durable function. `root` is the asyncio task of a coroutine, and None for a regular function."""

    def __init__(self, root, *, stored=(), begun=(), is_clean_up_task=False, **settings):
        self.run = SimpleNamespace(cancelled=False, overdue=False, root=root)
        self.is_task_cancelled = True
        self.stored = {step.name: step for step in stored}
        attempt = SimpleNamespace(task=TASK, fence=1, cleans=int(is_clean_up_task))
        self.status = CallStatus(self, [attempt], self.run)
        self.status.connection.park_s = 60.0
        self.cancellation = Cancellation(self.status, StepErrors(self.status, None, None))
        self.cancellation.note_loaded(stored, begun, StepPage([], "", None, **settings))

    def ask(self, _attempts, _request, **_):
        answer = Future()
        answer.set_result(StepPage([], "", None) if self.is_task_cancelled else None)
        return answer

    def cancel(self, *, in_step=""):
        self.run.cancelled = True
        if in_step:
            self.cancellation.note_cancelled_step(in_step, asyncio.CancelledError(), is_late=False)

    async def step(self, name, kind="step"):
        """Reach a step, and return whether it may begin."""
        # A regular function has another asyncio task for each step.
        chain = (moment(),) if self.run.root is None else current_chain()
        try:
            if self.cancellation.admit_step(chain, kind, is_late=not self.status.runs_normally) == "runs_last":
                self.cancellation.note_last_forward_step(name)
            if self.run.cancelled and not self.status.cleaning_up:
                await self.cancellation.begin_clean_up()
        except asyncio.CancelledError:
            return False
        self.cancellation.note_reached(name)
        self.cancellation.note_looked_up(self.stored.get(name))
        return True

    async def step_while_handling(self, error, name):
        try:
            raise error  # noqa: TRY301
        except BaseException:  # noqa: BLE001
            return await self.step(name)

    async def clean_up_step(self, name):
        return await self.step_while_handling(asyncio.CancelledError(), name)

    def report(self):
        return self.cancellation.stop_report()

    def report_of_failure(self, error):
        self.cancellation.note_failed_clean_up(error)
        return report_of(origins(error, TASK))


def coroutine(**options):
    return Call(asyncio.current_task(), **options)


def regular(**options):
    return Call(None, **options)


def stored(*names, **fields):
    """Return steps that have ended one after another."""
    fields = {"state": "succeeded", **fields}
    return [StepRecord(name, "step", ended_us=number, **fields) for number, name in enumerate(names, start=1)]


def raised(error, *, during=None):
    """Return an exception that a ``raise`` statement has raised while `during` was being handled."""
    try:
        raise error  # noqa: TRY301
    except BaseException:  # noqa: BLE001
        error.__context__ = during
        return error


def failure_of(step):
    return from_step(raised(ConnectionError()), Origin(TASK, (step,), final=False))


@contextmanager
def inside(step):
    token = ENCLOSING.set(Enclosing(None, step, step))
    try:
        yield
    finally:
        ENCLOSING.reset(token)
