"""Searching by arguments and input over REST, with each key's role and tenant."""

from tests.integration.server.service.helpers import ok, submit, unique

STEPS = [{"id": "a", "handler": "echo", "args": {"value": "${input.name}"}}]
FLOW = {"name": "flow", "input": {"name": {"type": "string"}}, "steps": STEPS}


def matches(http, path, **query):
    return [item["id"] for item in ok(http.get(path, params=query))["items"]]


def test_a_key_searches_only_what_it_may_read(served):
    tenant = unique()
    own = served.client(served.new_key(tenant, "submitter"))
    viewer = served.client(served.new_key(tenant, "viewer"))
    stranger = served.client(served.new_key(unique(), "submitter"))
    tasks = [submit(own, "echo", {"value": name}, delay_s=3600) for name in ("订单, 7", "订单")]
    runs = [ok(own.post("/runs", json={"definition": FLOW, "input": {"name": name}}), 201)["id"] for name in "12"]

    assert matches(own, "/tasks", argument="value=订单, 7") == tasks[:1]
    assert matches(stranger, "/tasks", argument="value=订单, 7") == []
    assert viewer.get("/tasks", params={"argument": "value=订单"}).status_code == 403
    assert matches(own, "/runs", input="name=1", workflow="flow") == runs[:1]
    assert viewer.get("/runs", params={"input": "name=1"}).status_code == 403
    assert matches(stranger, "/runs", input="name=1") == []
    assert "must be NAME=VALUE" in ok(own.get("/tasks?argument=7"), 422)["detail"]
    assert ok(own.get("/tasks")).keys() == {"items", "next"}


def test_a_dotted_name_reaches_into_an_argument(served):
    own = served.client(served.new_key(unique(), "submitter"))
    tasks = [submit(own, "echo", {"value": {"ticket": number}}, delay_s=3600) for number in (4711, 47110)]

    assert matches(own, "/tasks", argument="value.ticket=4711") == tasks[:1]
