"""Read the lines that a task's handler logged."""

import msgspec

from wsaios.kernel.tasks.task_log import LOGS, LogLine, log_keys, log_prefix
from wsaios.scheduler.service.inspection.inspect import Inspector
from wsaios.scheduler.service.storage.records import RecordService


async def task_logs(inspector: Inspector, records: RecordService, task: int) -> list[LogLine]:
    """Return the stored lines of a task, oldest first.

    Raises:
        UnknownTask: no task has this id.
    """
    tenant = (await inspector.view(task)).shard.tenant
    stored = await records.get(LOGS, log_keys(log_prefix(tenant, task)))
    attempts = [msgspec.json.decode(record.value, type=list[LogLine]) for record in stored]
    return [line for lines in sorted(filter(None, attempts), key=lambda lines: lines[0].at) for line in lines]
