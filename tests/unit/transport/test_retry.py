"""The errors that a client gets when no scheduler answers for a long time."""

from types import SimpleNamespace

import pytest

from wsaios.kernel.errors import NoOwner, NotRunning
from wsaios.transport.retry import ConnectionLost, RetryState


async def test_the_error_does_not_advise_starting_a_scheduler_that_runs_elsewhere() -> None:
    trouble = RetryState("the ledger", 0)
    with pytest.raises(NoOwner, match="no scheduler is running on the ledger"):
        await trouble.backoff(NotRunning())


async def test_the_reason_a_scheduler_ended_is_reported_in_its_own_words() -> None:
    trouble = RetryState("the ledger", 0)
    with pytest.raises(NotRunning, match="shut itself down and must be replaced by a new one: the disk is gone"):
        await trouble.backoff(NotRunning(reason="the disk is gone"))


async def test_an_owner_that_came_back_and_dies_again_is_waited_for_anew(monkeypatch: pytest.MonkeyPatch) -> None:
    now_s, trouble = 0.0, RetryState("the ledger", 6, waits=True)
    monkeypatch.setattr("wsaios.transport.retry.time", SimpleNamespace(monotonic=lambda: now_s))
    await trouble.backoff(ConnectionLost("it died"))
    now_s = 2.0
    await trouble.backoff(NotRunning())
    now_s = 7.0
    await trouble.backoff(ConnectionLost("it died again"))
    now_s = 7.5
    await trouble.backoff(NotRunning())
    now_s = 13.0
    with pytest.raises(NoOwner):
        await trouble.backoff(NotRunning())
