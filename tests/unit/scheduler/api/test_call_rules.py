"""What a running call may do with its own tenant's work, and with another's."""

from types import SimpleNamespace

import msgspec
import pytest

from wsaios.kernel.errors import Forbidden, UnknownBatch, UnknownRun, UnknownTask
from wsaios.kernel.ids import encode
from wsaios.kernel.ports.events import Scope
from wsaios.kernel.storage.record import MODEL_CACHE
from wsaios.kernel.tasks.live_text import TextCursor
from wsaios.scheduler import requests
from wsaios.scheduler.api.call_rules import _RULES, Caller, rule_of

OWN = 1
"""The id of a task, a batch and a run of the tenant a. That task is the running call."""
FOREIGN = 2
FENCE = 7
DENIED = (Forbidden, UnknownBatch, UnknownRun, UnknownTask)
ID_FIELDS = {"task": (OWN, FOREIGN), "batch": (OWN, FOREIGN), "run": (OWN, FOREIGN), "tenant": ("a", "b")}
FILTERS = {
    (requests.AnnotateChat, "task"),
    (requests.GetUsage, "batch"),
    (requests.ListTasks, "batch"),
    (requests.ListWaits, "task"),
    (requests.ReadChatFile, "task"),
    (requests.SignalOn, "run"),
    (requests.TurnRecords, "task"),
}
"""These fields only narrow a request that is restricted to the tenant anyway."""


async def checked(request):
    """Return the request that is executed for a call of the tenant a."""

    async def find(work_id):
        return SimpleNamespace(tenant="a" if work_id == OWN else "b")

    service = SimpleNamespace(inspector=SimpleNamespace(status=find), batch=find, workflows=SimpleNamespace(view=find))
    attempt = SimpleNamespace(tenant="a", task=OWN, fence=FENCE)
    return await rule_of(request)(Caller(service, [attempt]), request)


def build(kind, **given):
    """Return a request about the call's own attempt. Its other required fields are None."""
    own = {"task": OWN, "fence": FENCE}
    required = {field.name: own.get(field.name) for field in msgspec.structs.fields(kind) if field.required}
    return kind(**required | given)


def requests_with(*names):
    return [
        pytest.param(kind, name, id=f"{kind.__name__}-{name}")
        for kind in _RULES
        for name in names
        if name in kind.__struct_fields__ and (kind, name) not in FILTERS
    ]


@pytest.mark.parametrize("kind, field", requests_with(*ID_FIELDS))
async def test_every_request_accepts_the_calls_own_id_and_denies_another_tenants(kind, field):
    own, foreign = ID_FIELDS[field]
    assert getattr(await checked(build(kind, **{field: own})), field) == own
    with pytest.raises(DENIED):
        await checked(build(kind, **{field: foreign}))


@pytest.mark.parametrize("kind, field", requests_with("tenant"))
async def test_a_request_without_a_tenant_gets_the_calls_own_unless_it_is_for_a_shared_lock(kind, field):
    expected = "" if kind is requests.LockAct else "a"
    assert (await checked(build(kind, **{field: ""}))).tenant == expected


@pytest.mark.parametrize("kind, field", requests_with("fence"))
async def test_a_call_cannot_use_the_steps_of_an_earlier_attempt(kind, field):
    with pytest.raises(Forbidden, match="no steps but its own"):
        await checked(build(kind, **{field: FENCE - 1}))


@pytest.mark.parametrize("kind", [requests.SubmitOne, requests.BatchOpen, requests.RunStart])
async def test_new_work_belongs_to_the_calls_tenant_and_depends_only_on_its_tasks(kind):
    assert (await checked(build(kind, options={"depends_on": [encode(OWN)]}))).options["tenant"] == "a"
    for options in ({"tenant": "b"}, {"depends_on": [encode(OWN), encode(FOREIGN)]}):
        with pytest.raises(DENIED):
            await checked(build(kind, options=options))


@pytest.mark.parametrize("kind", [requests.BatchFind, requests.BatchLookUp, requests.BatchResume])
async def test_a_batch_key_gets_the_tenants_prefix(kind):
    assert (await checked(build(kind, key="nightly"))).key == "call:a:nightly"


@pytest.mark.parametrize("kind", ["task", "batch", "run", "lane", "all"])
async def test_a_call_cannot_act_on_a_scope_beyond_its_tenant(kind):
    with pytest.raises(DENIED):
        await checked(build(requests.ActOn, scope=Scope(kind, FOREIGN)))


@pytest.mark.parametrize("ranges", [[(FOREIGN, 1)], [(OWN, 2)], [(OWN - 1, 2)], [(OWN, 1), (FOREIGN, 1)]])
async def test_a_call_cannot_follow_a_range_that_reaches_another_tenants_task(ranges):
    with pytest.raises(UnknownTask):
        await checked(requests.FollowOpen(ranges))


async def test_a_call_reads_only_the_records_of_models():
    assert (await checked(build(requests.GetRecords, collection=MODEL_CACHE))).collection == MODEL_CACHE
    with pytest.raises(Forbidden, match="those that models keep"):
        await checked(build(requests.GetRecords, collection="api_keys"))


async def test_a_request_without_a_rule_is_denied():
    with pytest.raises(Forbidden, match="concerns all tenants"):
        await checked(build(requests.CancelBackfill))


@pytest.mark.parametrize(
    "search, listing", [(requests.SearchTasks, requests.ListTasks), (requests.SearchRuns, requests.ListRuns)]
)
async def test_a_call_searches_only_its_own_tenant(search, listing):
    assert (await checked(search(listing([], 0, 10), b"{}"))).listing.tenant == "a"
    with pytest.raises(Forbidden, match="cannot act for the tenant 'b'"):
        await checked(search(listing([], 0, 10, tenant="b"), b"{}"))


async def test_a_call_reads_live_text_only_if_every_task_is_its_tenants():
    own = TextCursor(OWN)
    foreign = TextCursor(FOREIGN)
    assert (await checked(requests.ReadTexts([own], 0))).cursors == [own]
    for cursors in ([own, foreign], [foreign, own]):
        with pytest.raises(UnknownTask):
            await checked(requests.ReadTexts(cursors, 0))
