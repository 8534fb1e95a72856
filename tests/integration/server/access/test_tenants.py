import asyncio

import pytest

from tests.integration.server.access.service import echo, flow, started
from tests.polling import eventually
from wsaios import FairShare, Limit
from wsaios.kernel import errors
from wsaios.kernel.ids import IdRange, decode, encode
from wsaios.scheduler import requests


async def _refusal(call):
    with pytest.raises(errors.CallerError) as caught:
        await call
    return type(caught.value), str(caught.value)


@pytest.mark.parametrize("role", ["operator", "admin"])
async def test_another_tenants_work_gives_the_same_error_as_work_that_does_not_exist(service, role):
    a, b = service.a, service.user("b", role)
    task, run = await a.submit("hold"), await a.run(flow(wait_for={"event": "go"}))
    batch = encode((await a.upload(2, "hold")).id, "batch")
    verbs = [b.cancel, b.pause, b.resume, b.replay]
    calls = {
        task: [
            *verbs,
            *(b.status, b.arguments, b.history, b.why, b.result),
            lambda each: b.submit(depends_on=[each]),
            lambda each: b.ask(requests.FollowOpen([(decode(each), 1)])),
        ],
        batch: [
            *verbs,
            *(b.batch_status, b.wait),
            lambda each: b.usage(batch=each),
            lambda each: b.ask(requests.BatchRowsOf(decode(each, "batch"), 0, 10, arguments=True)),
            lambda each: b.ask(requests.BatchResultType(decode(each, "batch"))),
            lambda each: b.ask(requests.BatchFields(decode(each, "batch"))),
            lambda each: b.ask(requests.BatchResults(decode(each, "batch"), 0, 10)),
        ],
        run: [
            *verbs,
            *(b.run_status, b.run_steps, b.run_end, b.run_result, b.retry),
            lambda each: b.signal("go", run=each),
        ],
    }
    for theirs, each in calls.items():
        missing = encode(1 << 50, theirs.partition("_")[0])
        for call in each:
            kind, message = await _refusal(call(theirs))
            assert (kind, message.replace(theirs, missing)) == await _refusal(call(missing))
            assert kind.__name__.startswith("Unknown") or "depends_on" in message
    assert (await service.root.run_status(run)).state == "running"
    assert (await service.root.status(task)).tenant == "a"


async def test_lists_and_counts_hold_only_the_tenants_work(url):
    async with started(url) as service:
        a, b, root = service.a, service.b, service.root
        own = await a.submit(arguments={"value": "12345"})
        await a.result(own)
        other, batch = await b.submit(delay_s=60), await b.upload(3, delay_s=60)
        run = await b.run(flow(wait_for={"event": "go"}))
        assert ([each.id for each in await a.tasks()], await a.batches(), await a.runs()) == ([own], [], [])
        assert await a.tasks(batch=encode(batch.id, "batch")) == []
        assert [each.id for each in await b.tasks(limit=1)] == [other]
        assert [(each.id, each.workflow) for each in await b.runs(workflow="flow")] == [(run, "flow")]
        assert (len(await root.tasks()), len(await root.tasks(tenant="b")), len(await root.batches())) == (5, 4, 1)
        mine, theirs = await a.overview(), await b.overview()
        assert (mine.live, mine.ended, mine.runs) == ({}, {"succeeded": 1}, {})
        assert mine.size_bytes == len('{"value":"12345"}"12345"')
        assert (theirs.live, theirs.ended, theirs.runs) == ({"pending": 4}, {}, {"running": 1})


async def test_the_tenant_comes_from_the_credential(service):
    a = service.a
    for call in (
        lambda: a.submit(tenant="b"),
        lambda: a.upload(1, tenant="b"),
        lambda: a.run(flow(), tenant="b"),
        lambda: a.triggers.on_event("x", "echo", name="t", tenant="b"),
        lambda: a.tasks(tenant="b"),
        lambda: a.usage(tenant="b"),
        lambda: a.ask(requests.EmitEvent("x", None, "", tenant="b")),
    ):
        with pytest.raises(errors.Forbidden, match="belongs to the tenant 'a'"):
            await call()
    assert (await service.b.status(await service.root.submit(tenant="b"))).tenant == "b"


async def test_keys_and_tokens_of_two_tenants_do_not_meet(service):
    a, b = service.a, service.b
    for same in ({"idempotency_key": "k"}, {"token": "t", "again": True}):
        first = await a.submit(**same)
        assert await a.submit(**same) == first != await b.submit(**same)
    batch = await a.upload(1, key="k")
    assert (await a.ask(requests.BatchFind("k"))).id == batch.id
    assert await b.ask(requests.BatchFind("k")) is None
    held = await a.submit("hold", concurrency_key="db")
    await eventually(lambda: a.tasks(["running"], handler="hold"))
    assert await b.result(await b.submit(arguments={"value": 1}, concurrency_key="db")) == 1
    assert held in (await a.why(await a.submit(concurrency_key="db"))).detail


async def test_uploads_and_streams_belong_to_the_guard_that_opened_them(service):
    a, b = service.a, service.b
    upload = await a.ask(requests.BatchOpen("echo", {}, keep=False, meta={}, key=""))
    for request in (requests.BatchRows(upload, [b"{}"]), requests.BatchSeal(upload)):
        with pytest.raises(errors.InvalidInput, match="not open"):
            await b.ask(request)
    await b.ask(requests.BatchAbort(upload))
    await a.ask(requests.BatchRows(upload, [b"{}"] * 3))
    batch = await a.ask(requests.BatchSeal(upload))
    stream = await a.ask(requests.FollowOpen(batch.ranges))
    with pytest.raises(errors.InvalidInput, match="not open"):
        await b.ask(requests.FollowNext(stream, 10))
    await b.ask(requests.FollowEnd(stream))
    assert await a.ask(requests.FollowNext(stream, 10))
    await a.ask(requests.FollowEnd(stream))


async def test_a_stream_cannot_span_another_tenants_task(service):
    users = (service.a, service.b, service.a)
    first, _, last = map(decode, await asyncio.gather(*(user.submit() for user in users)))
    length = IdRange(first, 1 << 40).place_of(last) + 1
    with pytest.raises((errors.UnknownTask, errors.InvalidInput)):
        await service.a.ask(requests.FollowOpen([(first, length)]))


async def test_each_tenant_has_its_own_workflows_and_can_run_the_shared_ones(service):
    a, b = service.a, service.b
    await service.scheduler.publish({**flow("shared"), "output": "shared"})
    await a.publish({**flow(), "output": "a"})
    for name in ("flow", "a:flow"):
        for call in (b.run, b.published, lambda each: b.route(each, {1: 100})):
            with pytest.raises(errors.UnknownWorkflow):
                await call(name)
    with pytest.raises(errors.InvalidInput, match="colon"):
        await b.publish(flow("a:flow"))
    assert await b.publish({**flow(), "output": "b"}) == 1
    with pytest.raises(errors.Forbidden):
        await b.route("shared", {1: 100})
    await b.publish({**flow("shared"), "output": "b's own"})
    results = [await user.run_result(await user.run(name)) for name in ("flow", "shared") for user in (a, b)]
    assert results == ["a", "b", "shared", "b's own"]
    published = await a.published("flow")
    assert (published.name, published.versions[0].who) == ("flow", "operator@a")
    assert b'"name":"flow"' in await a.run_definition(published.versions[0].version)
    with pytest.raises(errors.InvalidInput, match="no definition"):
        await b.run_definition(published.versions[0].version)


async def test_triggers_are_private_and_receive_only_their_tenants_events(service):
    a, b, local = service.a, service.b, service.scheduler
    await local.triggers.on_event("x", "echo", name="local")
    await a.triggers.on_event("x", "echo", name="t")
    assert await b.triggers.list() == []
    for name in ("t", "a:t", "local"):
        for call in (b.triggers.get, b.triggers.fire, b.triggers.remove):
            with pytest.raises(errors.UnknownTrigger, match="known triggers: none"):
                await call(name)
    await b.triggers.on_event("x", "echo", name="t")
    for sender, value in ((a, "from a"), (b, "from b"), (local, "local"), (service.user("default"), "default")):
        await sender.emit("x", {"value": value})
    found = [(each.tenant, await local.result(each.id)) for each in await local.tasks()]
    assert found == [("a", "from a"), ("b", "from b"), ("default", "local"), ("default", "default")]
    assert [(each.name, each.fired) for each in await a.triggers.list()] == [("t", 1)]


@pytest.mark.parametrize("send", ["emit", "signal"])
async def test_an_event_reaches_only_the_runs_of_its_tenant(service, send):
    a, b = service.a, service.b
    await service.scheduler.publish(flow(wait_for={"event": "go"}))
    own, other = await a.run("flow"), await b.run("flow")
    await getattr(a, send)("go")
    assert (await a.run_end(own, timeout_s=30)).state == "succeeded"
    assert [step.state for step in await b.run_steps(other)] == ["waiting"]


async def test_why_limits_and_policy_name_no_other_tenant(service):
    a, b, root = service.a, service.b, service.root
    await root.limit(*(Limit(on, {"tasks": 1}) for on in ("handler:hold", "tenant:a", "tenant:b")))
    await root.order_by(fair_share=FairShare({"a": 2, "b": 3}))
    holder = await b.submit("hold")
    await eventually(lambda: b.tasks(["running"]))
    waiting = await a.submit("hold")
    assert holder in (await root.why(waiting)).detail
    why = await a.why(waiting)
    assert (why.waits_for, why.detail, why.ahead) == ("limit", "waits for a limit", None)
    assert (why.limit, (await root.why(waiting)).limit) == ("", "handler:hold")
    assert holder in (await b.why(await b.submit())).detail
    assert [view.limit.on for view in await a.limit()] == ["handler:hold", "tenant:a"]
    assert (await a.order_by()).fair.weights == {"a": 2}


async def test_a_tenant_sees_only_the_limits_that_can_hold_its_work(service):
    subjects = ["handler:hold", "handler:wsaios.api", "key:a:db", "key:b:db", "key:hold", "tenant:*", "tenant:b"]
    common = ["key:*", "lane:default"]
    await service.root.limit(*(Limit(on, {"tasks": 1}) for on in [*subjects, *common]))
    for user, shared, own in (
        (service.a, ["handler:hold", "tenant:*", *common], ["key:a:db"]),
        (service.b, ["handler:hold", *common], ["key:b:db", "tenant:b"]),
    ):
        seen = {view.limit.on: view.is_shared for view in await user.limit()}
        assert seen == dict.fromkeys(shared, True) | dict.fromkeys(own, False)


async def test_a_tenant_cannot_replace_what_a_handler_declares_for_limits(service):
    service.scheduler.add_handler("big", echo, resources={"cpu": 4}, costs={"tokens": 9}, concurrency_key="db")
    for option in ({"resources": {}}, {"costs": {"tokens": 0}}, {"concurrency_key": "x"}, {"concurrency_limit": 9}):
        for call in (
            service.a.submit("big", **option),
            service.a.submit(then=["big"], **option),
            service.a.run(flow(handler="big", **option)),
        ):
            assert (await _refusal(call))[0] is errors.Forbidden


@pytest.mark.slow
async def test_the_rules_hold_through_a_standby(url):
    async with started(url), started(url, standby=True) as service:
        a, b = service.a, service.b
        assert service.scheduler.on_standby
        task = await a.submit(arguments={"value": 1})
        assert await a.result(task) == 1
        assert (await _refusal(b.status(task)))[0] is errors.UnknownTask
        for user in (a, b):
            await user.triggers.on_event("x", "echo", name="t")
        await a.emit("x")
        assert [(await user.triggers.get("t")).fired for user in (a, b)] == [1, 0]
        assert (len(await a.tasks()), await b.tasks(), (await b.overview()).ended) == (2, [], {})
        assert len(await service.root.guard.audit_log()) == 2


async def test_a_stream_cannot_span_another_tenants_batch(service):
    batches = [await user.upload(1) for user in (service.a, service.b, service.a)]
    first, _, last = (batch.ranges[0][0] for batch in batches)
    length = IdRange(first, 1 << 40).place_of(last) + 1
    with pytest.raises((errors.UnknownTask, errors.InvalidInput)):
        await service.a.ask(requests.FollowOpen([(first, length)]))


async def _waiting_run(user, workflow, **options):
    run = await user.run(workflow, **options)
    await eventually(lambda: user.run_steps(run), lambda steps: steps[0].state == "waiting")
    return run


@pytest.mark.parametrize("verb", ["emit", "signal"])
@pytest.mark.parametrize("sender", ["scheduler", "root"])
async def test_the_owners_event_reaches_a_tenants_workflow_only_if_it_names_that_tenant(service, sender, verb):
    root = service.root
    waiting = flow(wait_for={"event": "paid"})
    await service.a.publish(waiting)
    await root.publish(waiting | {"name": "shared"})
    await root.publish(waiting | {"name": "ops:shared"})
    local = await service.scheduler.run_workflow(waiting | {"name": "b:local"}, tenant="b")
    await eventually(local.steps, lambda steps: steps[0].state == "waiting")
    runs = {
        "published by a": await _waiting_run(service.a, "flow"),
        "sent by a": await _waiting_run(service.a, waiting | {"name": "inline"}),
        "published by a, run for the owner": await _waiting_run(root, "a:flow"),
        "sent by b": await _waiting_run(service.b, waiting),
        "sent by the default tenant": await _waiting_run(service.user("default"), waiting),
        "the owner's, run for a": await _waiting_run(root, "shared", tenant="a"),
        "the owner's, with a colon": await _waiting_run(root, "ops:shared"),
        "the owner's, sent with a colon": await _waiting_run(root, waiting | {"name": "ops:inline"}),
        "the owner's, local": local.id,
    }

    async def still_waiting():
        return [name for name, run in runs.items() if (await root.run_steps(run))[0].state == "waiting"]

    send = getattr(getattr(service, sender), verb)
    await send("paid", {"payer": "Globex"})
    assert await still_waiting() == list(runs)[:4]
    await send("paid", {"payer": "Ann"}, tenant="a")
    assert await still_waiting() == list(runs)[2:4]
    with pytest.raises(errors.Forbidden):
        await getattr(service.a, verb)("paid", tenant="b")


@pytest.mark.parametrize("way", ["by name", "trigger", "child of its own", "child of a shared one"])
async def test_a_tenant_does_not_get_the_owners_event_by_starting_a_shared_workflow(url, way):
    async def waiting_steps(service):
        runs = await service.root.ask(requests.ListRuns([], 0, 10))
        steps = [step for run in runs if run.workflow == "shared" for step in await service.root.run_steps(run.id)]
        return [step for step in steps if step.state == "waiting"]

    async with started(url) as service:
        await service.root.publish(flow(wait_for={"event": "paid"}) | {"name": "shared"})
        await service.root.publish(flow(workflow="shared") | {"name": "outer"})
        if way == "trigger":
            await service.a.triggers.on_event("start", workflow="shared", name="t")
            await service.a.emit("start")
        else:
            starts = {"by name": "shared", "child of its own": flow(workflow="shared")}
            await service.a.run(starts.get(way, "outer"))
        await eventually(lambda: waiting_steps(service))
        assert await service.scheduler.signal("paid", {"payer": "Globex"}) == 0
    async with started(url) as service:
        assert await service.scheduler.signal("paid", {"payer": "Globex"}) == 0
        assert await service.scheduler.signal("paid", {"payer": "Ann"}, tenant="a") == 1


async def test_the_owners_event_reaches_what_its_own_trigger_starts_for_a_tenant(service):
    root = service.root
    await root.publish(flow(wait_for={"event": "paid"}) | {"name": "shared"})
    await root.publish(flow(workflow="shared") | {"name": "outer"})
    await root.triggers.on_event("start", workflow="outer", name="t", tenant="a")
    await root.emit("start")
    await eventually(lambda: root.signal("paid"))
