"""Real access control in front of a responder that records what gets through."""

from types import SimpleNamespace

import msgspec

from wsaios.config.sections.access import AccessConfig, Quota
from wsaios.kernel.tasks.task import Batch, BatchState, HandlerSpec
from wsaios.scheduler import requests
from wsaios.server.access.gate import Access
from wsaios.server.access.identity import Identity, role_of


class Guarded:
    """Every tenant has `quota`. Until a test changes `answers`, nothing is used and all work belongs to tenant a."""

    def __init__(self, **quota):
        self.forwarded = []
        self.overview = SimpleNamespace(live={}, runs={}, size_bytes=0)
        self.batch = Batch(1, BatchState.STAGING, "echo", "a", 0)
        status = SimpleNamespace(tenant="a", handler="echo", ended={"succeeded": 4, "failed": 2, "cancelled": 1})
        self.answers = {
            requests.OverviewOf: self.overview,
            requests.AddGoal: {"id": "goal"},
            **dict.fromkeys([requests.SubmitOne, requests.SendMessage, requests.RunStart, requests.BatchOpen], 1),
            **dict.fromkeys([requests.StatusOf, requests.BatchStatusOf, requests.RunStatus], status),
            **dict.fromkeys([requests.BatchFind, requests.BatchResume, requests.BatchSeal], self.batch),
        }
        specs = {name: HandlerSpec(name, "default") for name in ("echo", "model/chat")}
        self.access = Access(self, specs, AccessConfig(quotas={"*": Quota(**quota)}))
        self.quotas = self.access.quotas

    async def ask(self, request):
        self.forwarded.append(request)
        answer = self.answers.get(type(request), [])
        if isinstance(answer, Exception):
            raise answer
        return answer

    def guard(self, role="operator", tenant="a"):
        return self.access.guard(Identity("ann", tenant, role_of(role)))

    def received(self, kind):
        return [request for request in self.forwarded if isinstance(request, kind)]

    async def checked(self, request, role="operator", tenant="a"):
        """Make a request, and return it as the scheduler gets it."""
        await self.guard(role, tenant).ask(request)
        return self.received(type(request))[-1]


def definition(name="flow", **step):
    return msgspec.json.encode({"name": name, "steps": [{"id": "only", **step}]})


def batch_open(meta=(), **options):
    return requests.BatchOpen("echo", options, keep=False, meta=dict(meta), key="key")


def request_name(value):
    return type(value).__name__ if isinstance(value, msgspec.Struct) else None
