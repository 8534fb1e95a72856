"""What a client leaves on a server, while that is away."""

from typing import Any, cast

import pytest

from wsaios.kernel.errors import LedgerUnavailable, Unacknowledged
from wsaios.kernel.tasks.intake import IntakeTask
from wsaios.kernel.tasks.task import NewTask
from wsaios.ledger.postgres.connection import SharedConnection
from wsaios.transport.postgres.intake_writer import IntakeWriter

LEFT = IntakeTask(NewTask("any", b"{}"))


class Wire:
    """Stands for a link whose connection broke; `away` says how often each statement finds no server.

    `unsettled`: something was on its way over that connection.
    """

    name = "ledger"
    doubtful = unsettled = True

    def __init__(self, **away: int) -> None:
        self.away = away
        self.done: list[str] = []

    async def rows(self, name: str, **given: Any) -> list[Any]:
        self.away[name] = self.away.get(name, 0) - 1
        if self.away[name] >= 0:
            raise LedgerUnavailable(self.name, "the server is restarting")
        self.done.append(name)
        return [(7,)] if name == "intake_ids" else []

    async def change(self, name: str, **given: Any) -> int:
        await self.rows(name)
        return 1

    async def settle(self) -> None:
        """Nothing that was sent is done still."""


def outbox(wire: Wire, retry_s: float) -> IntakeWriter:
    return IntakeWriter(cast("SharedConnection", wire), retry_s, lambda: None)


async def test_a_call_waits_for_a_server_that_restarts_before_its_id_is_given_and_after() -> None:
    for statement in ("intake_ids", "intake_add"):
        wire = Wire(**{statement: 2})
        assert await outbox(wire, 10.0).submit(LEFT) == 7
        assert wire.done[-1] == "intake_add"


async def test_a_call_without_an_id_or_a_lost_statement_has_certainly_stored_nothing() -> None:
    with pytest.raises(LedgerUnavailable, match="is restarting"):
        await outbox(Wire(intake_ids=1000), 0.0).submit(LEFT)
    idle = Wire(intake_add=1000)
    idle.unsettled = False
    with pytest.raises(LedgerUnavailable, match="is restarting"):
        await outbox(idle, 0.0).submit(LEFT)
    with pytest.raises(Unacknowledged, match="is restarting"):
        await outbox(Wire(intake_add=1000), 0.0).submit(LEFT)
