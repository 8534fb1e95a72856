"""Replays the subtasks with an idempotency key that were cancelled with other work, and are submitted again."""

import asyncio
from collections.abc import Mapping
from contextlib import suppress
from itertools import batched
from typing import Any, Final

from wsaios.kernel.costs.accounts import LINEAGE, Lineage, lineage_in
from wsaios.kernel.errors import NotPossible, UnknownTask
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import Batch, Outcome
from wsaios.scheduler.core.accounts.spared import CANCELLED_ABOVE, reason_for
from wsaios.scheduler.service.accounts import AccountReader
from wsaios.scheduler.service.control import ControlService
from wsaios.scheduler.service.waiting.wait import WaitService

_CHUNK_ROWS: Final = 1000


class SubtaskReplay:
    """Reruns cancelled subtasks when a handler submits them again, as it does after its own task was replayed."""

    def __init__(self, accounts: AccountReader, waits: WaitService, control: ControlService) -> None:
        self._accounts = accounts
        self._waits = waits
        self._control = control

    async def after_submit(self, work: int | Batch, options: Mapping[str, Any]) -> None:
        """Replay the task, or the rows of the batch, that a submission with these options has returned.

        They must have been cancelled with work above them, or have failed because that cancellation refused their
        model calls. They must also be bound by all caps of the submitting handler.
        """
        if not (options.get("idempotency_key") and LINEAGE in options):
            return
        if isinstance(work, Batch) and not (work.ended.get(State.CANCELLED) or lineage_in(work.meta).spared_from):
            return
        caller: Lineage = (await self._accounts.resolved(options))[LINEAGE]

        def should_replay(outcome: Outcome) -> bool:
            lineage = lineage_in(work.meta) if isinstance(work, Batch) else outcome.body.lineage or Lineage()
            is_cancelled_above = (outcome.body.reason or "").startswith(CANCELLED_ABOVE)
            can_call_now = not caller.spared_from and _was_refused(outcome, lineage)
            return (is_cancelled_above or can_call_now) and set(caller.accounts) <= set(lineage.accounts)

        ranges = work.ranges if isinstance(work, Batch) else [(work, 1)]
        tasks = [outcome.id async for outcome, _ in self._waits.outcomes(ranges) if should_replay(outcome)]
        for chunk in batched(tasks, _CHUNK_ROWS, strict=False):
            await asyncio.gather(*(self._replay(task, caller) for task in chunk))

    async def _replay(self, task: int, caller: Lineage) -> None:
        with suppress(NotPossible, UnknownTask):
            await self._control.resubmit(task, caller)


def _was_refused(outcome: Outcome, lineage: Lineage) -> bool:
    """Return whether a spared task has failed with the refusal of a model call. Any other failure is its own."""
    failure = outcome.failure
    if not lineage.spared_from or failure is None:
        return False
    return reason_for(lineage.spared_from) in failure.message + failure.traceback
