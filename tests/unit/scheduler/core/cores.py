"""Build a scheduler core, and the messages that drive it."""

from random import Random

from tests.doubles.ledger import SimLedger
from wsaios.kernel.policy import Ordering
from wsaios.kernel.ports.engine import Ended, Verdict
from wsaios.kernel.ports.events import Effects, Reported, Submit
from wsaios.kernel.tasks.task import HandlerSpec, LaneSpec, NewTask
from wsaios.scheduler.components.executor.executor import Executor
from wsaios.scheduler.core.core import Core

NOW_US = 1_800_000_000_000_000


def new_core(ledger: SimLedger, *handlers: HandlerSpec, slots: int = 10) -> Core:
    executor = Executor(Ordering())
    executor.lane(LaneSpec("default", slots))
    for handler in handlers:
        executor.handler(handler)
    core = Core(executor, ledger.open(NOW_US, "test"), Random(1))
    answer = None
    # What waits for a time is asked for first.
    for _ in range(2):
        effects = core.step([], NOW_US, answer)
        core.handed(effects)
        told = ledger.commit(effects.commit)
        answer = told if effects.again else None
        core.committed(effects)
    return core


def submitted(token: str, handler: str, count: int = 1) -> Submit:
    return Submit(token, [NewTask(handler, b"{}") for _ in range(count)])


def ended(effects: Effects) -> Reported:
    return Reported(
        None,
        [
            Ended(attempt.task, attempt.fence, Verdict.SUCCEEDED, b"1")
            for work in effects.works
            for attempt in work.attempts
        ],
    )
