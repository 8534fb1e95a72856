"""Stop a run whose rows fail because their model is declared only in code, where its scheduler does not see it."""

import asyncio

from wsaios.batches.results.reader import Ask
from wsaios.kernel.errors import InvalidInput, NotPossible
from wsaios.kernel.message import option
from wsaios.kernel.ports.events import Scope
from wsaios.kernel.states import State
from wsaios.registry.models_in_code import table_of
from wsaios.scheduler.requests import ActOn, StatusOf
from wsaios.scheduler.runtime.lifecycle import Lifecycle


class MissingModels:
    """Follows the rows that have asked for such a model. A function that catches the error is left to run."""

    def __init__(self, ask: Ask, lifecycle: Lifecycle) -> None:
        self._ask = ask
        self._lifecycle = lifecycle
        self._tables: dict[str, str] = {}
        self._rows: list[int] = []
        self._is_caught = False

    def note(self, model: str, row: int) -> None:
        """Note that a row has asked for a model that the configuration lacks."""
        if not self._is_caught and (table := self._tables.get(model) or table_of(model)):
            self._tables[model] = table
            self._rows.append(row)

    async def check(self) -> None:
        """Raise `InvalidInput` if the first of those rows has failed. They are all put back in the queue first."""
        if not self._rows:
            return
        state = (await self._ask(StatusOf(self._rows[0]))).state
        if state == State.SUCCEEDED.word:
            self._is_caught = True
            self._rows.clear()
        elif state == State.FAILED.word:
            await self._lifecycle.drain()
            await self._put_back()
            cause = "its model is declared with add_model, but this run has its own scheduler, which doesn't see that"
            advice = "replace the call with these lines in wsaios.toml, which your scheduler reads too, and run again"
            tables = "\n\n".join(self._tables.values())
            raise InvalidInput(option("handler"), f"{cause}; {advice}:\n\n{tables}")

    async def _put_back(self) -> None:
        replays = (self._ask(ActOn("replay", Scope("task", row), "")) for row in set(self._rows))
        for outcome in await asyncio.gather(*replays, return_exceptions=True):
            # A row that has not failed needs no replay.
            if isinstance(outcome, BaseException) and not isinstance(outcome, NotPossible):
                raise outcome
