"""``wsaios batch run --dry-run`` with a function: say how many rows would run."""

from contextlib import closing
from pathlib import Path
from typing import cast

from msgspec.structs import replace

from wsaios.batches.hosts.driver import is_finished
from wsaios.batches.plan.options.request import BatchRequest
from wsaios.batches.plan.planner import BatchPlan, prepare
from wsaios.batches.progress.displays import progress_for, reading_progress
from wsaios.batches.run.file_run import BatchRun
from wsaios.batches.sharing.leader_or_joined import LeaderOrJoinedHost
from wsaios.cli.terminal.streams import print_stderr
from wsaios.kernel.errors import LedgerUnavailable
from wsaios.kernel.reports.batch_progress import FoundBatch
from wsaios.kernel.tasks.task import BatchState
from wsaios.scheduler.requests import BatchFind, BatchLookUp, GetRecords, Request
from wsaios.scheduler.service.batches.batch_runs import LAST_NUMBERED
from wsaios.sdk.client.client import AsyncClient
from wsaios.sdk.open_host import open_host


class _ReadingHost(LeaderOrJoinedHost):
    """Reads the ledger through a client, where a run would start a scheduler."""

    def __init__(self, client: AsyncClient) -> None:
        super().__init__(client.url)
        self._client = client

    async def ask[A](self, request: Request[A], /) -> A:
        if isinstance(request, BatchLookUp):
            return cast("A", await self._look_up(request.key))
        return await self._client.asked(request)

    async def _look_up(self, key: str) -> FoundBatch | None:
        """Answer with a plain read. `BatchLookUp` would migrate an older ledger, and a running batch refuses it."""
        numbered = [record.value.decode() for record in await self.ask(GetRecords(LAST_NUMBERED, [key]))]
        batches = [await self.ask(BatchFind(batch_key)) for batch_key in (key, *numbered)]
        batch = max(filter(None, batches), key=lambda batch: batch.id, default=None)
        if batch is None or batch.state != BatchState.SEALED:
            return None
        return FoundBatch(batch, has_work=not is_finished(batch))


async def count_rows(request: BatchRequest, url: str, *, checks_out: bool, quiet: bool) -> tuple[BatchPlan, int, int]:
    """Return the plan, the rows whose results it would keep, and those that it would run. Raises as the run would."""
    with open_host(url, calls_model=request.calls_model) as host, closing(progress_for(quiet=quiet)) as display:
        try:
            request, supplied = await host.planning(request)
            supplied = replace(supplied, writes_file=checks_out)
            plan = prepare(request, Path.cwd(), *reading_progress(display), print_stderr, supplied)
            if not checks_out:
                return plan, 0, plan.checked.rows
            try:
                async with AsyncClient(url) as client:
                    reader = _ReadingHost(client) if isinstance(host, LeaderOrJoinedHost) else host
                    return plan, *await BatchRun(plan, display, ledger=url, host=reader).count_rows()
            except LedgerUnavailable as error:
                if not error.is_missing:
                    raise
                return plan, 0, plan.checked.rows
        finally:
            await host.stop()
