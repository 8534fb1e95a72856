"""Tell the user on which devices another process runs a batch's local models."""

from collections.abc import Callable, Iterable
from contextlib import suppress

from wsaios.batches.results.reader import Ask
from wsaios.kernel.errors import LedgerUnavailable, NoOwner, UnknownHandler
from wsaios.kernel.tasks.task import MODEL
from wsaios.scheduler.requests import HandlerOf


class PlacementNotes:
    """Notes each model's devices once. A scheduler may load a model only for its first row, so it is asked twice."""

    def __init__(self, handlers: Iterable[str], ask: Ask, note: Callable[[str], None]) -> None:
        self._untold = [handler for handler in dict.fromkeys(handlers) if handler.startswith(MODEL)]
        self._ask = ask
        self._note = note

    async def report_loaded(self) -> None:
        """Note the models that are loaded now."""
        for handler in list(self._untold):
            # The batch waits for a missing scheduler or handler, and says so itself.
            with suppress(LedgerUnavailable, NoOwner, UnknownHandler):
                if placements := (await self._ask(HandlerOf(handler))).placements:
                    self._untold.remove(handler)
                    self._note(f"{handler.removeprefix(MODEL)} runs on {'; '.join(dict.fromkeys(placements))}")

    async def report_rest(self) -> None:
        """Note the models that have been loaded since, and stop asking. Call it once a row has finished."""
        await self.report_loaded()
        self._untold.clear()
