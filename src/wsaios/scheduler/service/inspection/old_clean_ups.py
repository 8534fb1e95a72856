"""Show in a task's history what a release up to 0.16.0 has recorded about a clean-up that didn't finish."""

import msgspec

from wsaios.kernel.functions.durable import OLD_CLEAN_UPS, prefix_of
from wsaios.kernel.ports.ledger import RecordsByKey
from wsaios.kernel.reports.views import Transition
from wsaios.scheduler.service.storage.async_reads import AsyncReads


class _Record(msgspec.Struct):
    """The stored value. `fence` is that of the cancellation, and `steps` are some that may not have been undone."""

    reason: str
    fence: int
    steps: tuple[str, ...] = ()
    clean_up_task: str | None = None

    def __str__(self) -> str:
        parts = [f"its clean-up didn't finish: {self.reason}"]
        if self.steps:
            parts.append(f"steps to check: {', '.join(self.steps)}")
        if self.clean_up_task:
            parts.append(f"clean-up task: {self.clean_up_task}")
        return "; ".join(parts)


async def with_old_clean_up(reads: AsyncReads, task_id: int, history: list[Transition]) -> list[Transition]:
    """Return a task's history, with its record added to the reason of the cancellation that it is about."""
    cancellations = [change for change in history if change.to_state == "cancelled"]
    if not cancellations:
        return history
    answer = await reads.asked(RecordsByKey(OLD_CLEAN_UPS, (prefix_of(task_id),), 0))
    if not answer.records:
        return history
    record = msgspec.json.decode(answer.records[0].value, type=_Record)
    cancellation = next((change for change in cancellations if change.fence == record.fence), cancellations[0])
    explained = cancellation._replace(reason=f"{cancellation.reason or 'cancelled'}; {record}")
    return [explained if change is cancellation else change for change in history]
