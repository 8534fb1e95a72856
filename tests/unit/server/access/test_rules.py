"""What the rules reject or rewrite within a request that the caller's role allows."""

from datetime import UTC, datetime

import msgspec
import pytest
from msgspec.structs import replace

from tests.unit.server.access.guards import Guarded, batch_open, definition, request_name
from wsaios.kernel.errors import Forbidden, InvalidInput, UnknownHandler, UnknownTask, UnknownWorkflow
from wsaios.kernel.ports.events import Scope
from wsaios.kernel.reports.views import Why
from wsaios.kernel.tasks.live_text import UNKNOWN_TASK, TextCursor, TextPage
from wsaios.kernel.tasks.lock import SERVER_TENANT
from wsaios.kernel.tasks.task import MAX_PAYLOAD_BYTES
from wsaios.kernel.workflows.rollout import RolloutOptions
from wsaios.kernel.workflows.trigger import OnChange, OnEvent, StartTask, StartWorkflow, TriggerSpec, TriggerView
from wsaios.scheduler import requests


@pytest.mark.parametrize(
    "sent, field",
    [
        (requests.SubmitOne("echo", b"{}", {}, "key"), "token"),
        (requests.RunStart(definition(), b"{}", {}, "key"), "token"),
        (requests.EmitEvent("go", None, "key"), "token"),
        (requests.SignalOn("go", None, 0, "", "key"), "token"),
        (requests.BatchFind("key"), "key"),
        (requests.WrittenFilesOf(["key"]), "keys"),
        (requests.WrittenFilesOf([], {"key": b""}), "values"),
        (batch_open(), "key"),
    ],
    ids=request_name,
)
async def test_each_tenant_has_its_own_tokens_and_keys(sent, field):
    first, again, other = [getattr(await Guarded().checked(sent, tenant=tenant), field) for tenant in "aab"]
    assert first == again != other


async def test_a_signal_and_a_workflow_are_attributed_to_the_credential():
    server = Guarded()
    signal = await server.checked(requests.SignalTask(1, "approve", None, sender="the boss"))
    publication = await server.checked(requests.PublishOn(definition(), "", "the boss"))
    assert signal.sender == publication.who == "ann"
    assert publication.by_tenant
    assert msgspec.json.decode(publication.definition)["imports"] is False


@pytest.mark.parametrize("kind", ["task", "batch"])
async def test_a_replay_is_refused_like_a_submission_if_the_service_lacks_its_model(kind):
    server = Guarded()
    replay = requests.ActOn("replay", Scope(kind, 1), "")
    status = server.answers[requests.StatusOf]
    status.handler = "model/other"
    with pytest.raises(UnknownHandler, match="model/other"):
        await server.checked(replay)
    assert not server.received(requests.ActOn)
    for status.handler in ("model/chat", "jobs:imported_for_a_trigger"):
        assert await server.checked(replay) == replay


async def test_a_caller_cannot_ask_for_the_answers_of_an_unregistered_model():
    checked = await Guarded().checked(requests.AnsweredRequests("model/chat", [], fingerprints=("other",)))
    assert checked.fingerprints == ()


@pytest.mark.parametrize(
    "sent, too_low, enough",
    [
        (requests.BatchRowsOf(1, 0, 10, arguments=True), "viewer", "submitter"),
        (requests.BatchResume("key", None, pauses_others=True), "submitter", "operator"),
        *(
            (requests.ActOn(verb, Scope("batch", 1), ""), "submitter", "operator")
            for verb in ("pause", "resume", "replay")
        ),
    ],
    ids=request_name,
)
async def test_some_fields_need_a_higher_role_than_their_request(sent, too_low, enough):
    server = Guarded()
    with pytest.raises(Forbidden, match=f"needs the role {enough}"):
        await server.checked(sent, too_low)
    assert not server.received(type(sent))
    await server.checked(sent, enough)


@pytest.mark.parametrize("role, restricted", [("submitter", True), ("operator", False)])
async def test_the_role_decides_whether_a_batchs_caps_are_an_operators(role, restricted):
    server = Guarded()
    opened = await server.checked(batch_open(max_cost=1), role)
    resumed = await server.checked(requests.BatchResume("key", {}, restricted=not restricted), role)
    assert opened.restricted == resumed.restricted == restricted
    assert opened.meta == ({} if restricted else {"operator_caps": ["max_cost"]})


@pytest.mark.parametrize("key", ["then", "callback", "operator_caps", "operator_pause"])
async def test_a_batchs_meta_cannot_set_a_reserved_key(key):
    with pytest.raises(InvalidInput, match="reserved"):
        await Guarded().checked(batch_open({key: []}))


@pytest.mark.parametrize("options", [{"then": ["hidden"]}, {"cheap_model": "hidden"}])
async def test_every_handler_of_a_batch_must_be_offered(options):
    with pytest.raises(UnknownHandler, match="hidden"):
        await Guarded().checked(batch_open(**options))


@pytest.mark.parametrize(
    "fields, error",
    [
        ({"handler": "hidden"}, UnknownHandler),
        ({"model": "hidden"}, UnknownHandler),
        ({"handler": "echo", "then": ["hidden"]}, UnknownHandler),
        ({"model": "chat", "cheap_model": "hidden"}, UnknownHandler),
        ({"workflow": "b:flow"}, UnknownWorkflow),
        ({"name": "b:flow"}, InvalidInput),
        ({"command": ["true"]}, Forbidden),
        ({"handler": "echo", "priority": 1}, Forbidden),
    ],
)
async def test_a_workflow_can_name_only_what_its_tenant_may_use(fields, error):
    content = definition(**fields)
    for sent in (requests.RunStart(content, b"{}", {}, ""), requests.PublishOn(content, "", "")):
        with pytest.raises(error):
            await Guarded(max_priority=5).checked(sent)


@pytest.mark.parametrize("start", [StartTask, StartWorkflow])
@pytest.mark.parametrize(
    "when, options, reason",
    [
        (OnEvent("go"), {"tenant": "b"}, "belongs to the tenant"),
        (OnEvent("go"), {"priority": 6}, "is above 5"),
        (OnChange("key"), {}, "concerns all tenants"),
    ],
)
async def test_a_trigger_may_do_no_more_than_its_tenant(start, when, options, reason):
    server = Guarded(max_priority=5)
    server.answers[requests.PublishedOf] = UnknownWorkflow("a:echo")
    with pytest.raises(Forbidden, match=reason):
        await server.checked(requests.DeclareTrigger(TriggerSpec("trigger", when, start("echo", options=options))))


@pytest.mark.parametrize("highest, asked, priority", [(5, 5, 5), (5, None, None), (-5, None, -5), (-5, -9, -9)])
async def test_the_highest_priority_is_allowed_and_only_lowers_the_default(highest, asked, priority):
    checked = await Guarded(max_priority=highest).checked(batch_open(priority=asked))
    assert checked.options["priority"] == priority


async def test_not_even_a_global_admin_takes_the_servers_locks():
    lock = requests.LockAct(verb="acquire", name="lock", holder="me", lease_s=1, tenant=SERVER_TENANT)
    with pytest.raises(Forbidden, match="not available over the network"):
        await Guarded().checked(lock, "admin", "default")


@pytest.mark.parametrize(
    "cause, limit, is_shown",
    [
        ("limit", "tenant:a", True),
        ("limit", "tenant:ab", False),
        ("limit", "handler:echo", False),
        ("limit", "handler:model/chat", True),
        ("concurrency_key", "a:key", True),
        ("concurrency_key", "ab:key", False),
    ],
)
async def test_why_describes_only_the_tenants_own_limits(cause, limit, is_shown):
    server = Guarded()
    server.answers[requests.WhyOf] = Why("1", "ready", "limit", limit, datetime.now(UTC), 7, cause=cause, limit=limit)
    why = await server.guard().ask(requests.WhyOf(1))
    assert (limit in repr(why)) == is_shown
    assert why.ahead is None


async def test_live_text_is_not_read_if_one_of_the_tasks_is_another_tenants():
    server = Guarded()
    guard = server.guard(tenant="b")
    own = TextCursor(await guard.ask(requests.SubmitOne("echo", b"{}", {}, "")))
    foreign = TextCursor(own.task + 1)
    assert await guard.ask(requests.ReadTexts([own, foreign], 0)) == [None, TextPage(foreign, state=UNKNOWN_TASK)]
    assert not server.received(requests.ReadTexts)


@pytest.mark.parametrize("role, tenant", [("operator", "a"), ("admin", "b")])
async def test_only_its_own_admin_may_erase_a_tenant(role, tenant):
    server = Guarded()
    with pytest.raises(Forbidden):
        await server.guard(role, tenant).ask(requests.Erase(tenant="a"))
    assert not server.received(requests.Erase)


async def test_ownership_is_still_checked_once_the_cache_of_owners_is_full(monkeypatch):
    monkeypatch.setattr("wsaios.server.access.caller._OWNERS_KEPT", 2)
    server = Guarded()
    for task in (1, 2, 3, 3, 1):
        await server.guard().ask(requests.ResultOf(task))
    assert server.received(requests.StatusOf) == [requests.StatusOf(task) for task in (1, 2, 3, 1)]
    with pytest.raises(UnknownTask):
        await server.guard(tenant="b").ask(requests.ResultOf(1))


@pytest.mark.parametrize(
    "sent, field",
    [
        (requests.SubmitOne("echo", b"{}", {}, "", hints=bytes(2 * MAX_PAYLOAD_BYTES)), "hints"),
        (requests.WrittenFilesOf([], {"key": bytes(1 << 16)}), "values"),
        (requests.ReadTexts([TextCursor(1)] * (requests.MAX_LIST + 1), 0), "cursors"),
        (requests.FollowOpen([(1, requests.MAX_NUMBER)]), "ranges"),
        (requests.PublishOn(b"[]", "", ""), "definition"),
        (requests.RunStart(b'{"name": ', b"{}", {}, ""), "definition"),
    ],
    ids=request_name,
)
async def test_an_oversized_or_malformed_field_never_reaches_the_scheduler(sent, field):
    server = Guarded()
    with pytest.raises(InvalidInput, match=f"^{field}"):
        await server.checked(sent)
    assert not server.forwarded


async def test_only_a_global_admin_starts_a_rollout_and_its_definition_imports_nothing():
    server = Guarded()
    sent = requests.StartRollout(definition(), RolloutOptions(10, 1, 0.1, 60, None), "", "the boss")
    with pytest.raises(Forbidden):
        await server.checked(sent, "admin")
    assert not server.received(requests.StartRollout)
    rollout = await server.checked(sent, "admin", "default")
    assert rollout.who == "ann"
    assert msgspec.json.decode(rollout.definition)["imports"] is False


@pytest.mark.parametrize("limit, most", [("MAX_TRIGGERS", 1), ("MAX_TRIGGER_BYTES", 15_000)])
async def test_a_tenant_with_no_room_for_another_trigger_can_still_replace_its_own(monkeypatch, limit, most):
    def declaring(name):
        return requests.DeclareTrigger(TriggerSpec(name, OnEvent("go"), StartTask("echo", {"text": "x" * 10_000})))

    monkeypatch.setattr(f"wsaios.server.access.triggers.{limit}", most)
    server = Guarded()
    stored = replace(declaring("a:first").spec, owner="a")
    view = TriggerView(stored.name, stored, "active", datetime.now(UTC))
    server.answers |= {requests.ListTriggers: [view], requests.DeclareTrigger: view}
    with pytest.raises(Forbidden, match="remove one first"):
        await server.checked(declaring("second"))
    assert not server.received(requests.DeclareTrigger)
    assert (await server.checked(declaring("first"))).spec.name == "a:first"
    assert (await server.checked(declaring("second"), tenant="b")).spec.name == "b:second"
