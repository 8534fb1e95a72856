"""Every request in `RULES`, tried with too low a role and with another tenant's ids.

A new request fails here until it has a role in `LOWEST_ROLES`. Its fields with a name in `ID_FIELDS` are then tried
automatically. A request without such a field belongs in `OTHER_ID_FIELDS`, `GLOBAL` or `WITHOUT_IDS`.
"""

import asyncio

import pytest

from tests.integration.server.access.any_request import GOAL, REQUESTS, build
from tests.integration.server.access.service import flow
from tests.polling import eventually
from wsaios import Context
from wsaios.kernel import errors
from wsaios.kernel.ids import decode, encode
from wsaios.kernel.ports.events import Scope
from wsaios.scheduler import requests
from wsaios.server.access.identity import Role
from wsaios.server.access.rules import NEVER, RULES

LOWEST_ROLES = {
    "viewer": """
        BatchHasLastCalls
        BatchEnd BatchFields BatchProgressOf BatchResultType BatchResults BatchRowsOf BatchStatusOf Flush
        FollowEnd FollowNext FollowOpen GetUsage GoalCycles HistoryOf LimitBy ListAttention ListBatches ListGoals
        ListPublished ListRuns ListTasks ListTriggers ListWaits OrderBy OverviewOf PreviewRetry PublishedOf
        ReadTexts ResultOf RunEnd RunResult RunStatus RunStepItems RunSteps
        StatusOf TaskSteps WhyOf WhyGoalWaits WhyRunWaits GetQuota ListChats SearchChats
    """,
    "submitter": """
        ActOn AnsweredRequests ArgumentsOf BatchAbort BatchDefinitionOf BatchFind BatchLookUp BatchOpen
        BatchResume BatchRows BatchSeal EditedFilesOf EmitEvent GoalFeedback HandlerOf LockAct PutBlob RunStart
        SearchTasks SignalOn SignalTask StoreRunTexts StoreTexts StoredTextsOf SubmitOne TaskLogs WrittenFilesOf
        RunDefinition SearchRuns TaskTranscript ChatTurns ReadChatFile SendMessage StopChat AnnotateChat TurnRecords
    """,
    "operator": """
        AddGoal BackfillTrigger BatchDefine BatchDelete CancelBackfill DeclareTrigger GoalAct PublishOn RouteOn RunCap
        TriggerAct UpdateGoal BatchAskAgain DeleteChat Erase BackfillSkippingFailed
    """,
    "admin": """
        CallComponent DrainWorker ListAlerts ListConfigVersions ListWorkers RolloutOf StartRollout StateHistory
        SetQuota
    """,
    "never": """
        ApplyConfig AskForLedger AwaitStep BatchRelease FollowBatch FollowRun GetRecords InterruptWork
        IsRunFollowed JoinRun LoadSteps ParkCall PutRecords ResumeCall SaveStep ScanRecords StopAwaiting
        AwaitDeadlock SuspendCall TakeWarnings NoteToolCall NoteTurn TurnHistory
    """,
}
"""Written out, so that a mistake in `RULES` doesn't change what the tests expect."""

ID_FIELDS = {"task", "batch", "run", "goal", "tenant"}
OTHER_ID_FIELDS = {
    "ActOn": [("scope", "task_scope"), ("scope", "batch_scope"), ("scope", "run_scope")],
    "BatchDelete": [("replaced_by", "batch")],
    "BatchOpen": [("options", "tenant_option")],
    "BatchResume": [("key", "batch_key")],
    "BatchRows": [("handle", "upload")],
    "BatchSeal": [("handle", "upload")],
    "DeclareTrigger": [("spec", "trigger_spec")],
    "FollowNext": [("handle", "stream")],
    "FollowOpen": [("ranges", "task_range"), ("ranges", "batch_ranges")],
    "ListWaits": [("task", "waiting_task")],
    "ListTriggers": [("name", "trigger")],
    "PublishedOf": [("name", "workflow")],
    "ReadChatFile": [("task", "turn")],
    "TurnRecords": [("task", "turn")],
    "AnnotateChat": [("task", "turn")],
    "RouteOn": [("name", "workflow")],
    "RunDefinition": [("version", "version")],
    "RunStart": [("name", "workflow"), ("options", "tenant_option")],
    "SearchRuns": [("listing", "run_listing")],
    "SearchTasks": [("listing", "task_listing")],
    "SubmitOne": [("options", "tenant_option"), ("options", "dependency_option")],
    "TriggerAct": [("name", "trigger")],
    "BackfillTrigger": [("name", "trigger")],
    "BackfillSkippingFailed": [("name", "trigger")],
    "CancelBackfill": [("name", "trigger")],
    "BatchFind": [("key", "batch_key")],
    "BatchLookUp": [("key", "batch_key")],
}
"""For each request, the further fields that can name a tenant's work, each with a key of `_create_work`."""
GLOBAL = set(LOWEST_ROLES["admin"].split())
WITHOUT_IDS = {
    # These name nothing that belongs to a tenant.
    *("EditedFilesOf", "Flush", "HandlerOf"),
    # These act only within the caller's own names or handles. Other tests check that.
    *("BatchAbort", "FollowEnd", "LimitBy", "ListPublished", "OrderBy", "PublishOn", "WrittenFilesOf"),
    # It reports another tenant's task as unknown in its answer, which the tests of live text check.
    "ReadTexts",
}
FILTERS = {("ListTasks", "batch"), ("ListWaits", "task"), ("BatchFind", "key"), ("BatchLookUp", "key")}
"""With another tenant's id, these find nothing instead of raising."""

OFFERED = [name for name, kind in REQUESTS.items() if RULES[kind] is not NEVER]


def _id_fields(name):
    if name in GLOBAL:
        # It is denied to a tenant whatever it names.
        return []
    listed = OTHER_ID_FIELDS.get(name, [])
    usual = ID_FIELDS.intersection(REQUESTS[name].__struct_fields__) - dict(listed).keys()
    return [(field, field) for field in sorted(usual)] + listed


async def _wait_for_event(context: Context):
    await context.wait_for("never_sent")


async def _create_work(user):
    """Give a tenant work of every kind, and return the values by which requests name it."""
    tenant = user.guard.identity.tenant
    name = f"of_{tenant}"
    task = await user.submit()
    batch = await user.upload(2, key=name)
    await user.publish(flow(name))
    run = await user.run(name)
    await asyncio.gather(user.result(task), user.wait(encode(batch.id, "batch")), user.run_end(run))
    await user.triggers.cron("0 0 1 1 *", "echo", name=name, tenant=tenant)
    waiting_task = await user.submit("wait_for_event")
    await eventually(lambda: user.ask(build("ListWaits")))
    goal = await user.ask(requests.AddGoal(name, None, None, None, GOAL))
    turn = await user.ask(build("SendMessage"))
    return {
        "tenant": tenant,
        "tenant_option": {"tenant": tenant},
        "task_listing": build("ListTasks", tenant=tenant),
        "run_listing": build("ListRuns", tenant=tenant),
        "task": decode(task),
        "waiting_task": decode(waiting_task),
        "turn": turn,
        "task_scope": Scope("task", decode(task)),
        "task_range": [(decode(task), 1)],
        "dependency_option": {"depends_on": [task]},
        "batch": batch.id,
        "batch_scope": Scope("batch", batch.id),
        "batch_ranges": batch.ranges,
        "batch_key": name,
        "run": decode(run, "run"),
        "run_scope": Scope("run", decode(run, "run")),
        "workflow": name,
        "version": (await user.published(name)).versions[0].version,
        "trigger": name,
        "trigger_spec": (await user.triggers.get(name)).spec,
        "goal": goal["id"],
        "upload": await user.ask(build("BatchOpen")),
        "stream": await user.ask(requests.FollowOpen(batch.ranges)),
    }


async def _answer_or_error(user, request):
    try:
        return await user.ask(request)
    except errors.WsaiosError as error:
        return error


def _is_denial(answer):
    if isinstance(answer, errors.InvalidInput):
        return answer.field in {"handle", "depends_on", "version"}
    return isinstance(answer, errors.Forbidden) or type(answer).__name__.startswith("Unknown")


def test_every_request_has_the_expected_role():
    expected = {name: role for role, names in LOWEST_ROLES.items() for name in names.split()}
    actual = {kind.__name__: "never" if rule is NEVER else rule.role.word for kind, rule in RULES.items()}
    assert actual == expected


def test_every_request_is_tried_with_an_id_or_is_known_to_have_none():
    assert {name for name in OFFERED if not _id_fields(name)} == GLOBAL | WITHOUT_IDS


@pytest.mark.parametrize("role", [Role.VIEWER, Role.SUBMITTER, Role.OPERATOR])
async def test_too_low_a_role_is_denied(service, role):
    user = service.user("default", role.word)
    for needed in (higher for higher in Role if higher > role):
        for name in LOWEST_ROLES[needed.word].split():
            answer = await _answer_or_error(user, build(name))
            assert f"needs the role {needed.word}" in str(answer), name


async def test_a_tenants_admin_is_denied_what_all_tenants_share(service):
    for name in sorted(GLOBAL):
        answer = await _answer_or_error(service.user("a", "admin"), build(name))
        assert "concerns all tenants" in str(answer), name


async def test_a_global_admin_is_denied_the_servers_own_requests(service):
    for name in LOWEST_ROLES["never"].split():
        answer = await _answer_or_error(service.root, build(name))
        assert "not available over the network" in str(answer), name


@pytest.mark.parametrize("name, field, key", [(name, *pair) for name in OFFERED for pair in _id_fields(name)])
async def test_another_tenants_id_is_denied(service, name, field, key):
    service.scheduler.add_handler("wait_for_event", _wait_for_event)
    service.scheduler.add_handler("answer", lambda chat: chat)
    owner = service.user("a", "admin")
    stranger = service.user("b", "admin")
    owners_work = await _create_work(owner)
    strangers_work = await _create_work(stranger)

    async def ask_with_the_owners_id(user, own_work):
        ids = {id_field: own_work[id_key] for id_field, id_key in _id_fields(name)}
        ids[field] = owners_work[key]
        return await _answer_or_error(user, build(name, **ids))

    denied = await ask_with_the_owners_id(stranger, strangers_work)
    allowed = await ask_with_the_owners_id(owner, owners_work)
    if (name, field) in FILTERS:
        assert not denied
        assert allowed
    else:
        assert _is_denial(denied), denied
    assert not _is_denial(allowed), allowed


async def test_an_erasure_must_name_even_the_callers_own_tenant(service):
    answer = await _answer_or_error(service.user("a", "admin"), requests.Erase())
    assert "name either a tenant or a task" in str(answer)


@pytest.mark.parametrize(
    "name", [name for name in OFFERED if ("tenant", "tenant") in _id_fields(name) and name != "Erase"]
)
async def test_a_request_that_names_no_tenant_is_limited_to_the_callers(service, name):
    service.scheduler.add_handler("answer", lambda chat: chat)
    user = service.user("a", "admin")
    forward = user.guard.forward
    tenants = []

    async def record_tenant(request):
        if isinstance(request, REQUESTS[name]):
            tenants.append(request.tenant)
        return await forward(request)

    user.guard.forward = record_tenant
    await _answer_or_error(user, build(name))
    assert set(tenants) == {"a"}
