"""A process that owns the ledger it is given, and is killed at a place that the environment names.

While it commits; with a second argument, while it opens an existing ledger, prunes or closes.
"""

import os
import sys

import msgspec

from tests.conformance.ledger.ledger_owner import NOW_US, LedgerOwner, arguments, batch, outcome, shard, task
from wsaios.kernel.batches.answer_index import IndexEntry
from wsaios.kernel.ports.failpoints import Failpoint, nothing
from wsaios.kernel.ports.ledger import IdempotencyRow, Payload, StageAdvance
from wsaios.kernel.states import State
from wsaios.kernel.storage.record import RecordChange
from wsaios.kernel.tasks.intake import IntakeKind, IntakeTask
from wsaios.kernel.tasks.task import NewTask
from wsaios.kernel.workflows.run import WHOLE, Run, RunState, StepRow, StepState, StoredDefinition
from wsaios.ledger.failpoint_exit import from_environment
from wsaios.ledger.postgres.connection import SharedConnection
from wsaios.ledger.postgres.driver.address import is_postgres
from wsaios.ledger.postgres.driver.bridge import Bridge
from wsaios.ledger.postgres.ledger import PostgresLedger
from wsaios.ledger.sqlite import SqliteLedger


def before(owner: LedgerOwner) -> None:
    """What is there for sure."""
    owner.write(shards=[shard(1)], batches=[batch(50, rows=9)])
    tasks = owner.add(*(task(number) for number in range(1, 6)))
    owner.end(outcome(tasks[0], State.FAILED), links=[(2, 3)], releases=[1], facts=[("state", "a", "old")])
    if isinstance(owner.ledger, PostgresLedger):
        bridge = Bridge()
        bridge.run(_leave(owner.ledger.url))
        bridge.close()


async def _leave(url: str) -> None:
    """Row 1 of the intake."""
    link = SharedConnection(url)
    body = msgspec.msgpack.encode([IntakeTask(NewTask("h", b"{}"))])
    columns = {"firsts": [7], "lasts": [7], "lengths": [1], "batches": [0], "readies": [True], "bodies": [body]}
    await link.change("intake_add", kinds=[int(IntakeKind.TASKS)], **columns)
    await link.ask(lambda session: session.script(f"UPDATE intake SET at_us = {NOW_US}"))
    await link.close()


def fatal(owner: LedgerOwner, *, purges: bool = True) -> None:
    """One commit with every family in it."""
    changed = task(2, State.RUNNING, fence=2, stored_fence=1)
    owner.write(
        shards=[shard(2)],
        batches=[batch(51)],
        replayed=[task(1, fence=2)],
        accepted=[task(10, shard=2)],
        payloads=[arguments(10)],
        passed=[StageAdvance(4, 1, 1, 2, 0, b"[1]")],
        updated=[changed],
        spilled=[(2, 0, "[]")],
        saved=[Payload(2, 0, b"half")],
        ended=[outcome(task(3, stored_fence=1))],
        results=[Payload(3, 0, b"1")],
        links=[(2, 4)],
        links_done=[(2, 3)],
        releases=[3],
        releases_done=[1],
        keys=[IdempotencyRow("t", "k", 10, "d", NOW_US * 2)],
        facts=[("state", "a", "new")],
        records=[RecordChange("c", "k", b"new")],
        definitions=[StoredDefinition("v", "w", NOW_US, b"{}")],
        runs=[Run(60, RunState.FAILED, "v", "w", created_us=NOW_US, ended_us=NOW_US + 6)],
        steps_gone=[(60, 1, WHOLE)],
        steps=[StepRow(60, 0, WHOLE, 3, StepState.TASK, NOW_US)],
        entries=[IndexEntry(51, 10, "h", "d")],
        taken=[1],
        purged=[(5, 5)] if purges else [],
    )


def fatal_without_purge(owner: LedgerOwner) -> None:
    """Commit every family that PostgreSQL can take in one statement."""
    fatal(owner, purges=False)


def prune(owner: LedgerOwner) -> None:
    """Everything that `fatal` left to go: outcomes, a key whose time is over, an old value of a fact."""
    age(owner)
    owner.ledger.prune(owner.now_us, 1000)


def age(owner: LedgerOwner) -> None:
    """Let all times be over."""
    owner.now_us += NOW_US * 2
    owner.write(shards=[shard(9)])


def ledger_at(place: str, failpoint: Failpoint = nothing) -> SqliteLedger | PostgresLedger:
    """The ledger at a path or a URL."""
    kind = PostgresLedger if is_postgres(place) else SqliteLedger
    return kind(place, failpoint=failpoint)


def main() -> None:
    """Say when it is about to die."""
    ledger = ledger_at(sys.argv[1], from_environment(os.environ.get("WSAIOS_FAILPOINT")))
    act = sys.argv[2] if len(sys.argv) > 2 else "commit"
    if act == "open":
        say("armed")
        LedgerOwner(ledger)
        return
    owner = LedgerOwner(ledger)
    before(owner)
    if act in {"commit", "commit_without_purge"}:
        say("armed")
        fatal(owner, purges=act == "commit")
        sys.stdin.read()
        return
    fatal(owner)
    say("armed")
    if act == "prune":
        prune(owner)
    ledger.close()


def say(word: str) -> None:
    """Tell the test."""
    sys.stdout.write(f"{word}\n")
    sys.stdout.flush()


if __name__ == "__main__":
    main()
