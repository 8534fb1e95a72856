"""Lists keep their order when several things happen within one step of the clock, as on Windows."""

import time

import pytest

from wsaios import Scheduler
from wsaios.sdk.embedded.responder import SchedulerResponder
from wsaios.server.access.audit import AuditLog
from wsaios.server.admin import local_user
from wsaios.server.rest.openai_jobs.ids import FILE, new_id

STEP_NS = 15_625_000


@pytest.fixture(autouse=True)
def _coarse_clock(monkeypatch):
    exact_ns = time.time_ns
    monkeypatch.setattr(time, "time_ns", lambda: exact_ns() // STEP_NS * STEP_NS)


def test_ids_of_files_sort_by_creation():
    ids = [new_id(FILE) for _ in range(50)]
    assert ids == sorted(ids)


async def test_the_audit_log_lists_the_newest_entry_first():
    targets = [str(number) for number in range(30)]
    async with Scheduler(":memory:") as scheduler:
        log = AuditLog(SchedulerResponder(scheduler))
        for target in targets:
            await log.add(local_user(), "change", target)
        assert [entry.target for entry in await log.entries()] == targets[::-1]
