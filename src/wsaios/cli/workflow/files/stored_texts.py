"""Keep the texts of ``--input-file`` with the run, so that no later command parses the documents again."""

from msgspec.structs import replace

from wsaios.batches.plan.stored_texts import TextFinder, store_run_texts
from wsaios.kernel.ids import decode
from wsaios.kernel.stored_text import StoredText
from wsaios.scheduler.api.requests import StoredTextsOf
from wsaios.sdk.remote.client import AsyncClient
from wsaios.sdk.workflow_command.host import WorkflowHost
from wsaios.tables.files.documents import DocumentTable
from wsaios.tables.progress import ReadingProgress
from wsaios.tables.source import InputTable


class RunTexts:
    """The texts of one command's documents. Without a `tenant`, they are those of the caller's."""

    def __init__(self, ledger: str, tenant: str | None) -> None:
        self._ledger = ledger
        self._tenant = tenant or ""
        self._tables: dict[str, DocumentTable] = {}

    def load(self, input_name: str, table: InputTable, progress: ReadingProgress) -> None:
        """Load an input's table, and parse only the documents that the ledger lacks."""
        if isinstance(table, DocumentTable):
            table.load(progress, find=TextFinder(self._ask))
            self._tables[input_name] = table
        else:
            table.load(progress)

    async def store(self, host: WorkflowHost, run_id: str) -> None:
        """Store references to the texts in the input of a run."""
        for name, table in self._tables.items():
            await store_run_texts(table, decode(run_id, "run"), name, host.ask)

    async def _ask(self, request: StoredTextsOf) -> list[StoredText | None]:
        async with AsyncClient(self._ledger) as client:
            return await client.asked(replace(request, tenant=self._tenant))
