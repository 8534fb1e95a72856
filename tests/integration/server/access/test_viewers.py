"""A viewer gets no input through any route, gRPC method or request of the Python client.

Each input has a marker. The routes, methods and requests come from the application, so new ones are tried too.
"""

import json
import re
from contextlib import suppress
from itertools import product

import grpc
import pytest

from tests.integration.server.access.any_request import REQUESTS, build
from tests.integration.server.rpc.helpers import Caller, channel_to
from tests.integration.server.service.helpers import finished, ok, submit
from tests.polling import until
from tests.servers.output import has_crash
from tests.servers.wsaios_serve import Served
from wsaios import AsyncClient, errors
from wsaios.kernel.ids import decode
from wsaios.kernel.tasks.live_text import TextCursor
from wsaios.rpc.v1 import workflow_pb2 as pb
from wsaios.server.access.identity import Role
from wsaios.server.access.rules import NEVER, RULES
from wsaios.server.rest.app import ROUTES

MARKED_INPUTS = """
    argument row template step child child-row child-run answer show input default step-args url filter output
    description trigger-task trigger-row trigger-input trigger-option where goal file instructions
"""
MARKERS = {f"PRIVATE-{name}" for name in MARKED_INPUTS.split()}
FLOW = {
    "name": "review",
    "description": "PRIVATE-description",
    "input": {"text": {"type": "string"}, "tone": {"type": "string", "default": "PRIVATE-default"}},
    "output": "${size('PRIVATE-output')}",
    "steps": [
        {"id": "count", "handler": "count", "args": {"text": "PRIVATE-step-args"}},
        {
            "id": "gate",
            "depends_on": ["count"],
            "wait_for": {"event": "go", "filter": "event.data == 'PRIVATE-filter'"},
        },
        {"id": "never", "depends_on": ["gate"], "http": {"url": "https://hooks.example/PRIVATE-url"}},
    ],
}
STARTS = {
    "task": {"handler": "count", "arguments": {"text": "PRIVATE-trigger-task"}},
    "batch": {"handler": "count", "rows": [{"text": "PRIVATE-trigger-row"}]},
    "workflow": {"workflow": "review", "input": {"text": "PRIVATE-trigger-input"}},
}


def markers_in(text):
    return set(re.findall(r"PRIVATE(?:-[a-z]+)+", text))


def _create_work(served, http):
    finished(http, f"/tasks/{submit(http, 'count', {'text': 'PRIVATE-argument'})}")
    finished(http, f"/tasks/{submit(http, 'agent', {'waits': False})}")
    submit(http, "agent", {"waits": True})
    batch = {"handler": "model/fixed", "rows": [{"text": "PRIVATE-row"}], "prompt": "PRIVATE-template {text}"}
    finished(http, f"/batches/{ok(http.post('/batches', json=batch), 201)['id']}")

    ok(http.post("/workflows", json=FLOW), 201)
    ok(http.post("/runs", json={"workflow": "review", "input": {"text": "PRIVATE-input"}}), 201)
    when = {"on": "event", "event": "ping", "where": "event.data == 'PRIVATE-where'"}
    for kind, start in STARTS.items():
        options = {"concurrency_key": "PRIVATE-trigger-option"} if kind == "task" else {}
        ok(http.put(f"/triggers/{kind}", json={"when": when, "start": {"start": kind, "options": options, **start}}))

    strategy = {"actions": ["count"], "params": {"text": ["PRIVATE-goal"]}}
    goal = {"desc": "Count", "metric": "result", "target": 1, "strategies": [strategy]}
    goal_id = ok(http.post("/goals", json=goal), 201)["id"]

    body = {"model": "fixed", "input": "PRIVATE-file", "instructions": "PRIVATE-instructions"}
    line = json.dumps({"custom_id": "1", "method": "POST", "url": "/v1/responses", "body": body})
    file = ok(http.post(f"{served.url}/v1/files", data={"purpose": "batch"}, files={"file": ("in.jsonl", line)}))
    job = {"input_file_id": file["id"], "endpoint": "/v1/responses", "completion_window": "24h"}
    job_id = ok(http.post(f"{served.url}/v1/batches", json=job))["id"]

    until(lambda: ok(http.get(f"{served.url}/v1/batches/{job_id}"))["output_file_id"])
    until(lambda: ok(http.get("/waits"))["items"] and ok(http.get("/waiting-steps"))["items"])
    until(lambda: ok(http.get(f"/goals/{goal_id}"))["best"])


@pytest.fixture(scope="module")
def served(tmp_path_factory):
    app = "tests.integration.server.access.marked_app:scheduler"
    with Served(tmp_path_factory.mktemp("viewers"), "--app", app, "--grpc-port", "0") as server:
        yield server
    assert not has_crash(server.output), server.output


@pytest.fixture(scope="module")
def keys(served):
    return {role: served.new_key("acme", role) for role in ("viewer", "operator")}


@pytest.fixture(scope="module")
def names(served, keys):
    """The values for each parameter in a route's path."""
    http = served.client(keys["operator"])
    _create_work(served, http)

    def ids(path):
        return [item["id"] for item in ok(http.get(path))["items"]]

    def openai_ids(path):
        return [item["id"] for item in ok(http.get(f"{served.url}/v1{path}"))["data"]]

    return {
        "task_id": ids("/tasks"),
        "batch_id": ids("/batches") + openai_ids("/batches"),
        "run_id": ids("/runs"),
        "goal_id": ids("/goals"),
        "file_id": openai_ids("/files"),
        "name": ["review", *STARTS],
        "number": ["1"],
        "tenant": ["acme"],
        "model": ["fixed"],
    }


def _read(http, method, url, query):
    """Return a response's text. Of the events about unfinished work, which would not end, return the first."""
    with http.stream(method, url, params=query) as response:
        assert response.status_code < 500, url
        if url.endswith("/updates") and response.is_success:
            return next(line for line in response.iter_lines() if line.startswith("data:"))
        return response.read().decode(errors="replace")


def _responses(served, key, names, *, only_reads):
    """Yield each route's responses, for all work, with each of its flags and without any."""
    http = served.client(key)
    paths = ok(served.http.get(f"{served.url}/openapi.json"))["paths"]
    unfinished = {task["id"] for task in ok(http.get("/tasks"))["items"] if not task["ended_at"]}
    for operation in (operation for group in ROUTES for operation in group.operations):
        if only_reads and operation.method != "GET":
            continue
        template = operation.template.replace(":path}", "}")
        parameters = re.findall(r"\{(\w+)\}", template)
        assert operation.role > Role.VIEWER or names.keys() >= set(parameters), f"add values for {template}"
        described = paths.get(template, {}).get(operation.method.lower(), {}).get("parameters", ())
        flags = [parameter["name"] for parameter in described if parameter["schema"].get("type") == "boolean"]
        for values in product(*(names.get(parameter, ["1"]) for parameter in parameters)):
            if template.endswith("/stream") and unfinished.intersection(values):
                continue
            path = template.format(**dict(zip(parameters, values, strict=True)))
            for query in [{}, *({flag: True} for flag in flags)]:
                yield path, _read(http, operation.method, served.url + path, query)


def test_an_operator_finds_every_marker(served, keys, names):
    texts = (text for _, text in _responses(served, keys["operator"], names, only_reads=True))
    assert markers_in(" ".join(texts)) == MARKERS


def test_no_route_gives_a_viewer_an_input(served, keys, names):
    responses = _responses(served, keys["viewer"], names, only_reads=False)
    assert {path: markers for path, text in responses if (markers := markers_in(text))} == {}


def test_a_viewer_keeps_the_lists_the_graph_and_the_results(served, keys, names):
    http = served.client(keys["viewer"])
    tasks = [ok(http.get(f"/tasks/{task}")) for task in names["task_id"]]
    assert "public result" in [task["result"] for task in tasks]
    assert {task["result"] for task in tasks if task["handler"] == "look_up"} == {None}
    assert [trigger["name"] for trigger in ok(http.get("/triggers"))["items"]] == list(STARTS)
    assert [wait["event"] for wait in ok(http.get("/waits"))["items"]] == ["approval"]
    assert [step["step"] for step in ok(http.get("/waiting-steps"))["items"]] == ["gate"]
    outline = ok(http.get("/workflows/review/versions/1"))
    assert outline["steps"] == [
        {"id": "count", "handler": "count"},
        {"id": "gate", "depends_on": ["count"], "wait_for": {"event": "go"}},
        {"id": "never", "depends_on": ["gate"], "http": {}},
    ]
    files = [http.get(f"{served.url}/v1/files/{file}/content") for file in names["file_id"]]
    assert [(file.status_code, "public answer" in file.text) for file in files] == [(200, True), (403, False)]


def test_a_viewer_reads_the_result_of_a_child_workflow(served, names):
    http, viewer = (served.client(served.new_key("globex", role)) for role in ("operator", "viewer"))
    child = {"name": "child", "steps": [{"id": "only", "handler": "look_up", "args": {"text": "public"}}]}
    ok(http.post("/workflows", json=child), 201)
    parent = {"name": "parent", "steps": [{"id": "only", "workflow": "child"}]}
    finished(http, f"/runs/{ok(http.post('/runs', json={'definition': parent}), 201)['id']}")
    runs = [ok(viewer.get(f"/runs/{run['id']}")) for run in ok(viewer.get("/runs"))["items"]]
    assert [run["result"] for run in runs] == [{"only": "public"}, {"only": {"only": "public"}}]


def _grpc_answers(served, key, names, methods):
    work = [name for kind in ("task_id", "batch_id", "run_id") for name in names[kind]]
    with channel_to(served) as channel:
        for method, work_id in product(methods, work):
            request = getattr(pb, method.input_type.name)()
            for field, value in (("task_id", work_id), ("command", "WATCH")):
                if field in method.input_type.fields_by_name:
                    setattr(request, field, value)
            try:
                yield str(Caller(channel, key).call(method.name, request))
            except grpc.RpcError as error:
                yield str(error)


def test_no_grpc_method_gives_a_viewer_an_input(served, keys, names):
    service = pb.DESCRIPTOR.services_by_name["WorkflowService"]
    assert "PRIVATE-child" in markers_in(
        " ".join(_grpc_answers(served, keys["operator"], names, [service.methods_by_name["Get"]]))
    )
    answers = " ".join(_grpc_answers(served, keys["viewer"], names, service.methods))
    assert markers_in(answers) == set()
    assert "public result" in answers


def _requests(names, ended):
    """Yield each request that the network offers, for all work that it can name."""
    numbers = {
        kind: [decode(name, kind) for name in names[f"{kind}_id"] if name in ended] for kind in ("task", "batch", "run")
    }
    values = numbers | {"goal": names["goal_id"], "cursors": [[TextCursor(task)] for task in numbers["task"]]}
    for name, kind in REQUESTS.items():
        # The streams of finished tasks need a connection of their own, and carry only ids.
        if RULES[kind] is NEVER or name.startswith("Follow"):
            continue
        if name != "ReadTexts":
            yield build(name)
        for field in values.keys() & kind.__struct_fields__:
            yield from (build(name, **{field: value}) for value in values[field])


async def test_no_request_of_the_client_gives_a_viewer_an_input(served, keys, names):
    answers = []
    async with AsyncClient(served.url, api_key=keys["viewer"]) as client:
        # Some requests wait for the end of their work.
        ended = {work.id for work in (*await client.tasks(), *await client.runs()) if work.ended_at}
        ended |= {batch.id for batch in await client.batches()}
        for request in _requests(names, ended):
            with suppress(errors.WsaiosError):
                answers.append(repr(await client.asked(request)))
    assert markers_in(" ".join(answers)) == set()
    assert "public result" in " ".join(answers)
