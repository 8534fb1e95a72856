"""The list of what needs an operator, for a core on a simulated ledger."""

from types import SimpleNamespace

import msgspec

from tests.unit.scheduler.core.triggers.alarm import LANGUAGES
from wsaios.kernel.ports.events import WriteRecords
from wsaios.kernel.ports.workers import WorkerList
from wsaios.kernel.reports.views import Overview
from wsaios.kernel.storage.record import RecordChange
from wsaios.scheduler import requests
from wsaios.scheduler.service.attention.service import AttentionService
from wsaios.scheduler.service.inspection.inspect import Inspector
from wsaios.scheduler.service.storage.async_reads import AsyncReads


async def _call(function, *arguments):
    return function(*arguments)


def overview(**fields):
    return Overview(**{"live": {}, "ended": {}, "size_bytes": 0, "owned": True, "suspects": []} | fields)


def store(rig, collection, key, value):
    rig.step(WriteRecords(None, [RecordChange(collection, key, msgspec.json.encode(value))]))


def reads_of(rig):
    return AsyncReads(rig.ledger.reads(), _call)


def clock_of(rig):
    return SimpleNamespace(now_us=lambda: rig.now_us)


def service_of(rig, *, has_core=True):
    return AttentionService(reads_of(rig), lambda: rig.core if has_core else None, clock_of(rig), LANGUAGES)


async def listed(rig, tenant="", *, has_core=True, workers=()):
    async def list_workers():
        return WorkerList(items=list(workers))

    inspector = Inspector(reads_of(rig), lambda: rig.core if has_core else None, clock_of(rig))
    return await service_of(rig, has_core=has_core).answer(inspector, list_workers, requests.ListAttention(tenant))
