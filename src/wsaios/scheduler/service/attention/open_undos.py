"""Describe the failed tasks that have open undos, and so may still hold what they have reserved."""

from collections import defaultdict
from typing import Final

from wsaios.kernel.functions.durable import OPEN_UNDOS, open_undos_key
from wsaios.kernel.ids import encode
from wsaios.kernel.monitoring.attention import AttentionItem
from wsaios.kernel.ports.ledger import RecordsBetween
from wsaios.kernel.reports.views import amount
from wsaios.scheduler.requests import MAX_LIST
from wsaios.scheduler.service.storage.async_reads import AsyncReads

_MAX_NAMED: Final = 10
_LAST_CHARACTER: Final = "\U0010ffff"


async def open_undo_items(reads: AsyncReads, tenant: str) -> list[AttentionItem]:
    """Describe each handler with such tasks, of one tenant or of all. Only the first `MAX_LIST` tasks count."""
    prefix = open_undos_key(tenant) if tenant else ""
    query = RecordsBetween(OPEN_UNDOS, prefix, prefix + _LAST_CHARACTER, MAX_LIST, descending=False, now_us=0)
    tasks_by_handler = defaultdict[str, list[str]](list)
    for record in (await reads.asked(query)).records:
        _, _, task_prefix = record.key.rpartition("\x1f")
        tasks_by_handler[record.value.decode()].append(encode(int(task_prefix.rstrip("/"))))
    return [_item_of(handler, task_ids) for handler, task_ids in sorted(tasks_by_handler.items())]


def _item_of(handler: str, task_ids: list[str]) -> AttentionItem:
    named = " ".join(task_ids[:_MAX_NAMED])
    what = f"{handler} has {amount(len(task_ids), 'task')} that failed with open undos, starting with {task_ids[0]}"
    remedy = f"run the undos with `wsaios task cancel {named}`, or continue the work with `wsaios task replay`"
    return AttentionItem("open_undos", what, remedy, handler, task_ids)
