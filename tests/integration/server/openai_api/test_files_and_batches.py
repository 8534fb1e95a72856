"""The Files and Batch API, driven by the official client against one real server. Each test has its own tenant."""

import asyncio
import base64
import json
import random
import socket
import struct
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from datetime import datetime
from urllib.parse import urlsplit

import pytest

from tests.integration.server.openai_api.batch_helpers import (
    APP,
    CHAT,
    ENDED,
    answers,
    calls,
    chat,
    client_of,
    counts,
    create,
    jsonl,
    lines_of,
    poll,
    refused,
    upload,
)
from tests.integration.server.service.helpers import ok, unique
from tests.polling import until
from tests.servers.output import has_crash
from tests.servers.wsaios_serve import ADMIN_KEY, Served
from wsaios import Client
from wsaios.kernel.errors import Forbidden
from wsaios.kernel.tasks.lock import SERVER_TENANT
from wsaios.server.access.identity import Role

MONTH_S = 30 * 86_400
# The line fits its limit until its numbers are written out. Millions of numbers would outlast the job's lease.
NEARLY_TOO_LONG = json.dumps(chat("b", "x" * ((32 << 20) - 10_000), x=[0])).encode()
GROWING = NEARLY_TOO_LONG.replace(b"[0]", b"[" + b"1e14," * 1000 + b"0]")
CONFIG = """
[access.quotas.small]
stored_bytes = 5000
[access.quotas.full]
stored_bytes = 100
[access.quotas.few]
waiting = 2
max_priority = -80
[access.quotas.slow]
request_limit = "1/s"
"""


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    folder = tmp_path_factory.mktemp("openai")
    (folder / "wsaios.toml").write_text(CONFIG)
    with Served(folder, *APP) as served:
        yield served
    assert not has_crash(served.output), served.output


@pytest.fixture
def key(server):
    return server.new_key(unique(), "submitter")


@pytest.fixture
def client(server, key):
    with client_of(server, key) as found:
        yield found


def embedding(custom_id, texts, **body):
    body = {"model": "org/lengths", "input": texts} | body
    return {"custom_id": custom_id, "method": "POST", "url": "/v1/embeddings", "body": body}


def blocked(server, client, **options):
    """Create a batch of five lines, and return it and its gate once two have finished and the third is running."""
    gate = unique()
    batch = create(client, [chat(n, f"wait {gate}" if n == 2 else "hello") for n in range(5)], **options)
    until(lambda: f"wait {gate}" in calls(server))
    return poll(client, batch, lambda now: now.request_counts.completed == 2), server.folder / gate


@pytest.mark.parametrize("endpoint", [CHAT, "/chat/completions"])
def test_the_urls_of_azure_are_accepted(client, endpoint):
    batch = poll(client, create(client, [chat("a") | {"url": "/chat/completions"}], endpoint=endpoint))
    assert (batch.status, batch.endpoint, batch.request_counts.completed) == ("completed", CHAT, 1)


def test_models_are_listed_and_retrieved(client):
    built_in = {"all-MiniLM-L6-v2", "multilingual-MiniLM", "MiniLM-classifier", "multilingual-MiniLM-classifier"}
    assert {each.id for each in client.models.list()} - built_in == {"echo", "org/lengths"}
    assert client.models.retrieve("org/lengths").id == "org/lengths"
    assert refused(404, client.models.retrieve, "hf:other").code == "model_not_found"


def test_a_file_comes_back_unchanged_until_it_is_deleted(client):
    content = random.Random(1).randbytes((2 << 20) + 7)
    file = upload(client, content, "käse 内容.bin", "user_data")
    assert (file.bytes, file.filename, file.purpose) == (len(content), "käse 内容.bin", "user_data")
    assert file.expires_at is None
    assert client.files.wait_for_processing(file.id) == file
    assert client.files.content(file.id).read() == content
    assert client.files.delete(file.id).to_dict() == {"id": file.id, "object": "file", "deleted": True}
    for call in (client.files.retrieve, client.files.content, client.files.delete):
        assert refused(404, call, file.id).body["message"] == f"No such File object: {file.id}"


def test_batch_files_expire_and_may_have_malformed_lines(client):
    file = upload(client, "not\njsön\n".encode())
    assert file.expires_at - file.created_at == MONTH_S
    assert client.files.content(file.id).text == "not\njsön\n"
    brief = upload(client, b"", expires_after={"anchor": "created_at", "seconds": 3600})
    assert (brief.expires_at - brief.created_at, client.files.content(brief.id).read()) == (3600, b"")


def test_bad_uploads_are_refused(server, client, key):
    assert refused(400, upload, client, b"", "a.csv").body["message"].endswith("Must be .jsonl")
    assert refused(400, upload, client, b"", purpose="batch_output").param == "purpose"
    too_soon = {"anchor": "created_at", "seconds": 5}
    assert refused(400, upload, client, b"", expires_after=too_soon).param == "expires_after"
    for parts, param in (({"file": ("a.jsonl", b"")}, "purpose"), ({"purpose": (None, "batch")}, "file")):
        error = ok(server.client(key).post(f"{server.url}/v1/files", files=parts), 400)["error"]
        assert (error["code"], error["param"]) == ("missing_required_parameter", param)
    with socket.create_connection(("127.0.0.1", urlsplit(server.url).port)) as connection:
        head = f"POST /v1/files HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer {key}\r\nContent-Length: 9000000\r\n"
        part = '--b\r\nContent-Disposition: form-data; name="file"; filename="a.jsonl"\r\n\r\n'
        connection.sendall(f"{head}Content-Type: multipart/form-data; boundary=b\r\n\r\n{part}{'x' * 2**21}".encode())
    assert list(client.files.list()) == []


def test_files_are_paged_in_either_order_even_while_they_are_deleted(client):
    ids = [upload(client, b"x", purpose="batch" if n % 2 else "vision").id for n in range(7)]
    first = client.files.list(limit=3)
    assert (first.first_id, first.last_id, first.has_more) == (ids[6], ids[4], True)
    assert [each.id for each in first] == ids[::-1]
    assert [each.id for each in client.files.list(limit=2, order="asc", purpose="batch")] == ids[1::2]
    assert [client.files.delete(each.id).id for each in client.files.list(limit=2)] == ids[::-1]
    assert refused(400, client.files.list, after="nonsense").param == "after"
    assert refused(400, client.files.list, limit=0).param == "limit"


def test_a_batch_runs_to_its_output_and_error_files(client):
    lines = [chat("ä\n1", "one"), b" ", chat("bad", "fail"), chat("2", "two"), b""]
    lines[0] = b"\xef\xbb\xbf" + json.dumps(lines[0]).encode() + b"\r"
    hour = {"anchor": "created_at", "seconds": 3600}
    created = create(client, lines, metadata={"team": "käse"}, output_expires_after=hour)
    assert (created.status, len(created.to_dict())) == ("validating", 22)
    assert created.expires_at - created.created_at == 86_400
    batch = poll(client, created)
    assert (batch.status, batch.model, batch.metadata, counts(batch)) == (
        "completed",
        "echo",
        {"team": "käse"},
        (3, 2, 1),
    )
    assert batch.created_at <= batch.in_progress_at <= batch.finalizing_at <= batch.completed_at
    assert (batch.usage.input_tokens, batch.usage.output_tokens, batch.usage.total_tokens) == (6, 4, 10)
    assert answers(client, batch) == {"ä\n1": "one", "2": "two"}
    (failed,) = lines_of(client, batch.error_file_id).values()
    assert (failed["custom_id"], failed["error"], failed["response"]["status_code"]) == ("bad", None, 502)
    assert failed["response"]["body"]["error"]["message"] == "no luck"
    outputs = list(client.files.list(purpose="batch_output"))
    assert {each.id for each in outputs} == {batch.output_file_id, batch.error_file_id}
    assert {each.expires_at - each.created_at for each in outputs} == {3600}


def test_a_batch_whose_lines_all_fail_is_completed_without_output(client):
    batch = poll(client, create(client, [chat(n, "fail") for n in range(3)]))
    assert (batch.status, batch.output_file_id, counts(batch)) == ("completed", None, (3, 0, 3))
    assert lines_of(client, batch.error_file_id).keys() == {"0", "1", "2"}


def test_an_invalid_request_fails_only_its_own_line(client):
    faults = [{"messages": [{"speaker": "user"}]}] * 60 + [{"messages": None}, {"messages": 7}, {"n": "two"}]
    batch = poll(client, create(client, [*(chat(n, **each) for n, each in enumerate(faults)), chat("good")]))
    assert (batch.status, counts(batch), answers(client, batch)) == ("completed", (64, 1, 63), {"good": "hello"})
    assert {each["response"]["status_code"] for each in lines_of(client, batch.error_file_id).values()} == {400}
    lines = [embedding("a", []), embedding("b", None), embedding("c", "abc")]
    assert counts(poll(client, create(client, lines, "/v1/embeddings"))) == (3, 1, 2)


def test_completions_and_embeddings_run_in_batches(client):
    line = chat("a") | {"url": "/v1/completions", "body": {"model": "echo", "prompt": "one"}}
    batch = poll(client, create(client, [line], "/v1/completions"))
    assert lines_of(client, batch.output_file_id)["a"]["response"]["body"]["choices"][0]["text"] == "one"
    assert batch.error_file_id is None
    lines = [embedding("plain", "abc"), embedding("packed", "abc", encoding_format="base64")]
    found = lines_of(client, poll(client, create(client, lines, "/v1/embeddings")).output_file_id)
    plain, packed = (found[name]["response"]["body"]["data"][0]["embedding"] for name in ("plain", "packed"))
    assert plain == list(struct.unpack("<2f", base64.b64decode(packed))) == [3.0, 0.5]


@pytest.mark.parametrize(
    "line, code, param",
    [
        pytest.param(b"{oops", "invalid_json_line", None, id="not JSON"),
        pytest.param(b"[1]", "invalid_json_line", None, id="not an object"),
        pytest.param(b'{"a": "\xff"}', "invalid_json_line", None, id="not UTF-8"),
        pytest.param(b'{"a":' * 100_000, "invalid_request", "body", id="too deep"),
        pytest.param(GROWING, "invalid_request", "body", id="too long as a task"),
        pytest.param(chat("b", "x" * (32 << 20)), "invalid_request", None, id="too long"),
        pytest.param(chat("a"), "duplicate_custom_id", "custom_id", id="duplicate"),
        pytest.param(chat("b" * 513), "invalid_request", "custom_id", id="long id"),
        pytest.param(chat("b") | {"method": None}, "missing_required_parameter", "method", id="no method"),
        pytest.param(chat("b") | {"url": "/v1/embeddings"}, "invalid_url", "url", id="mixed url"),
        pytest.param(chat("b", model="org/lengths"), "model_mismatch", "body.model", id="mixed model"),
        pytest.param(chat("b", stream=True), "streaming_unsupported", "body.stream", id="stream"),
    ],
)
def test_one_bad_line_fails_the_batch_before_anything_runs(server, client, line, code, param):
    text = unique()
    created = create(client, [chat("a", text), b"", line, chat("c", text)])
    batch = poll(client, created)
    assert (created.status, batch.status, counts(batch)) == ("validating", "failed", (0, 0, 0))
    assert [(each.code, each.param, each.line) for each in batch.errors.data] == [(code, param, 3)]
    assert batch.failed_at >= batch.created_at
    assert text not in calls(server)


@pytest.mark.parametrize(
    "lines, expected",
    [
        ([], [("empty_file", None)]),
        ([chat("a", model=None)], [("missing_required_parameter", 1)]),
        ([chat("a", model="hf:a/b"), chat("b", model="openai:c")], [("model_not_found", 1), ("model_not_found", 2)]),
        ([b"?"] * 150, [("invalid_json_line", n) for n in range(1, 101)]),
    ],
)
def test_a_file_without_a_usable_line_fails(client, lines, expected):
    assert [(each.code, each.line) for each in poll(client, create(client, lines)).errors.data] == expected


@pytest.mark.slow
def test_the_limits_are_50_000_requests_and_200_mb(client, tmp_path):
    batch = poll(client, create(client, map(chat, range(50_001))))
    assert [(each.code, each.line) for each in batch.errors.data] == [("too_many_tasks", 50_001)]
    batch = poll(client, create(client, [embedding(str(n), ["a"] * 2000) for n in range(26)], "/v1/embeddings"))
    assert [(each.code, each.line) for each in batch.errors.data] == [("too_many_tasks", 26)]
    with (tmp_path / "large.jsonl").open("w+b") as large:
        large.truncate((200 << 20) + 1)
        refused(413, upload, client, large)


def test_bad_requests_name_their_parameter(server, client, key):
    good = {"input_file_id": upload(client, b"").id, "endpoint": CHAT, "completion_window": "24h"}
    for name, value in (
        ("endpoint", "/v1/videos"),
        ("completion_window", "25h"),
        ("completion_window", "soon"),
        ("metadata", {str(n): "" for n in range(17)}),
        ("input_file_id", upload(client, b"", purpose="vision").id),
    ):
        error = refused(400, client.batches.create, **good | {name: value})
        assert (error.code, error.param, error.type) == ("invalid_value", name, "invalid_request_error")
        assert error.request_id.startswith("req_")
    del good["input_file_id"]
    assert ok(server.client(key).post(f"{server.url}/v1/batches", json=good), 400)["error"] == {
        "message": "Missing required parameter: 'input_file_id'.",
        "type": "invalid_request_error",
        "param": "input_file_id",
        "code": "missing_required_parameter",
    }
    refused(404, client.batches.create, **good, input_file_id="file-none")
    refused(404, client.batches.retrieve, "batch_none")
    refused(404, client.get, "/no-such-route", cast_to=object)
    assert list(client.batches.list()) == []


def test_lines_with_the_same_system_prompt_run_together(server, client):
    mark = unique()
    lines = [chat(n, f"{mark} {n}", system="AB"[n % 2]) for n in range(6)]
    assert answers(client, poll(client, create(client, lines))) == {str(n): f"{mark} {n}" for n in range(6)}
    assert [int(text[-1]) for text in calls(server) if text.startswith(mark)] == [0, 2, 4, 1, 3, 5]


def test_rows_are_bulk_tasks_that_outlive_their_input_and_are_kept_only_until_the_output_is_written(
    server, client, key
):
    batch, gate = blocked(server, client)
    http = server.client(key)
    (rows,) = ok(http.get("/batches"))["items"]
    task = ok(http.get("/tasks", params={"batch": rows["id"]}))["items"][-1]
    assert (rows["keep"], task["priority"]) == (True, -50)
    deadline = datetime.fromisoformat(ok(http.get(f"/tasks/{task['id']}/why"))["deadline"])
    assert int(deadline.timestamp()) == batch.expires_at
    assert (batch.status, batch.usage.total_tokens) == ("in_progress", 10)
    client.files.delete(batch.input_file_id)
    gate.touch()
    assert len(answers(client, poll(client, batch))) == 5
    until(lambda: not ok(http.get(f"/batches/{rows['id']}"))["keep"])


def test_cancelling_keeps_the_finished_lines_and_can_be_repeated(server, client):
    batch, _ = blocked(server, client)
    assert client.batches.cancel(batch.id).status == "cancelling"
    assert client.batches.cancel(batch.id).status in {"cancelling", "cancelled"}
    batch = poll(client, batch)
    assert (batch.status, counts(batch), answers(client, batch).keys()) == ("cancelled", (5, 2, 0), {"0", "1"})
    assert batch.cancelling_at <= batch.cancelled_at
    errors = lines_of(client, batch.error_file_id)
    assert {name: line["error"]["code"] for name, line in errors.items()} == dict.fromkeys("234", "batch_cancelled")
    assert client.batches.cancel(batch.id) == batch


def test_a_batch_that_has_ended_cannot_be_cancelled_and_the_client_asks_once(server, key):
    sent = []
    with client_of(server, key, hooks={"request": [sent.append]}) as client:
        batch = poll(client, create(client, [chat("a")]))
        sent.clear()
        error = refused(409, client.batches.cancel, batch.id)
    assert (error.body["message"], len(sent)) == ("Cannot cancel a batch with status 'completed'.", 1)


def test_lines_that_miss_the_window_expire(server, client):
    gate = unique()
    batch = poll(client, create(client, [chat(n, f"wait {gate}" if n else "hi") for n in range(4)], window="1s"))
    done, errors = answers(client, batch), lines_of(client, batch.error_file_id)
    assert (batch.status, counts(batch)) == ("expired", (4, len(done), 0))
    assert sorted([*done, *errors]) == list("0123")
    assert {(line["response"], line["error"]["code"]) for line in errors.values()} == {(None, "batch_expired")}
    assert batch.expired_at >= batch.expires_at
    refused(409, client.batches.cancel, batch.id)


def test_45_batches_are_paged_by_20(client):
    request = {"input_file_id": upload(client, b"").id, "endpoint": CHAT, "completion_window": "24h"}
    ids = [client.batches.create(**request).id for _ in range(45)]
    pages = list(client.batches.list().iter_pages())
    assert [(len(page.data), page.has_more) for page in pages] == [(20, True), (20, True), (5, False)]
    assert [each.id for page in pages for each in page.data] == ids[::-1]
    assert refused(400, client.batches.list, after="nonsense").param == "after"
    assert refused(400, client.batches.list, limit=101).param == "limit"


def test_an_idempotency_key_creates_one_batch(client):
    request = {"input_file_id": upload(client, b"").id, "endpoint": CHAT, "completion_window": "24h"}
    request["extra_headers"] = {"Idempotency-Key": "once"}
    with ThreadPoolExecutor(3) as pool:
        ids = set(pool.map(lambda _: client.batches.create(**request).id, range(3)))
    assert [each.id for each in client.batches.list()] == list(ids)
    refused(409, client.batches.create, **request, metadata={"another": "request"})


@pytest.mark.parametrize("role", [role.word for role in Role])
@pytest.mark.parametrize("tenant", ["default", "acme"])
def test_no_credential_can_take_a_lock_of_the_servers(server, tenant, role):
    with Client(server.url, api_key=server.new_key(tenant, role)) as caller:
        with pytest.raises(Forbidden), caller.lock("batch", tenant=SERVER_TENANT, timeout_s=0):
            pass
        if role != "viewer":
            with caller.lock("batch", tenant=tenant, timeout_s=0) as own:
                assert own.held
    ok(server.http.post("/keys", json={"tenant": SERVER_TENANT, "role": role}), 422)


def test_a_batch_waits_for_the_servers_lock_but_not_for_a_tenants_lock_of_the_same_name(server):
    tenant = unique()
    key = server.new_key(tenant, "submitter")
    local, admin = Client(server.default_ledger), Client(server.url, api_key=ADMIN_KEY)
    with client_of(server, key) as client, local, admin:
        batch, gate = blocked(server, client)
        with admin.lock(batch.id), admin.lock(batch.id, tenant=tenant):
            with local.lock(batch.id, tenant=SERVER_TENANT):
                gate.touch()
                poll(client, batch, lambda now: now.request_counts.completed == now.request_counts.total)
                # A later batch runs to its end, so the first has had the time to be finalized.
                assert poll(client, create(client, [chat("a")])).status == "completed"
                assert client.batches.retrieve(batch.id).status == "in_progress"
            assert poll(client, batch).status == "completed"


async def test_the_async_client_runs_pages_and_deletes(server, key):
    async with client_of(server, key, asynchronous=True) as client:
        file = await upload(client, jsonl([chat("a", "one")]))
        batch = await client.batches.create(input_file_id=file.id, endpoint=CHAT, completion_window="24h")
        while (batch := await client.batches.retrieve(batch.id)).status not in ENDED:  # noqa: ASYNC110  # polling
            await asyncio.sleep(0.02)
        line = json.loads((await client.files.content(batch.output_file_id)).text)
        assert line["response"]["body"]["choices"][0]["message"]["content"] == "one"
        assert [each.id async for each in client.files.list(limit=1)] == [batch.output_file_id, file.id]
        assert [each async for each in client.batches.list()] == [batch]
        with pytest.raises(Exception, match="Cannot cancel"):
            await client.batches.cancel(batch.id)
        assert (await client.files.delete(file.id)).deleted


def test_every_route_needs_a_key_and_a_role_and_hides_other_tenants(server, client):
    batch, gate = blocked(server, client)
    secrets = {"file_id": batch.input_file_id, "batch_id": batch.id}
    other, viewer = (server.client(server.new_key(unique(), role)) for role in ("admin", "viewer"))
    request = {"input_file_id": batch.input_file_id, "endpoint": CHAT, "completion_window": "24h"}
    paths = ok(other.get(f"{server.url}/openapi.json"))["paths"]
    routes = [
        (method, path) for path in paths for method in paths[path] if path.startswith(("/v1/files", "/v1/batches"))
    ]
    assert len(routes) == 9
    strangers = server.client(None), server.client("wrong")
    for method, path in routes:
        url = server.url + path.format(**secrets)
        for stranger in strangers:
            assert ok(stranger.request(method, url), 401)["error"]["code"] == "invalid_api_key"
        if method != "get":
            ok(viewer.request(method, url), 403)
        if method == "get" and "{" not in path:
            assert ok(other.get(url))["data"] == []
        elif path != "/v1/files":
            ok(other.request(method, url, json=request), 404)
    gate.touch()
    assert poll(client, batch).status == "completed"
    assert client.files.retrieve(batch.input_file_id).bytes


def test_a_tenant_lists_nothing_of_a_tenant_whose_name_begins_with_its_own(server):
    tenant = unique()
    with client_of(server, server.new_key(f"{tenant}-eu", "submitter")) as owner:
        poll(owner, create(owner, [chat("a")]))
    with client_of(server, server.new_key(tenant, "viewer")) as other:
        assert other.files.list().data == []
        assert other.batches.list().data == []


def test_a_tenant_whose_quota_is_used_up_cannot_create_a_batch(server):
    with client_of(server, server.new_key("full", "submitter")) as client:
        file = upload(client, b"x" * 100)
        error = refused(429, client.batches.create, input_file_id=file.id, endpoint=CHAT, completion_window="24h")
        assert error.code == "insufficient_quota"
        assert client.batches.list().data == []


def test_files_count_towards_the_stored_bytes_of_their_tenant(server):
    import openai  # noqa: PLC0415  # slow to import

    def accepted():
        with suppress(openai.RateLimitError):
            return upload(client, b"x" * 3000)

    with client_of(server, server.new_key("small", "submitter")) as client:
        file = accepted()
        assert refused(429, upload, client, b"x" * 3000).code == "insufficient_quota"
        client.files.delete(file.id)
        until(accepted)


def test_the_quotas_on_waiting_tasks_and_priority_apply_to_lines(server):
    key = server.new_key("few", "submitter")
    with client_of(server, key) as client:
        (error,) = poll(client, create(client, map(chat, range(3)))).errors.data
        assert (error.code, "more than 2 rows" in error.message) == ("insufficient_quota", True)
        assert poll(client, create(client, [chat("a")])).status == "completed"
    assert [each["priority"] for each in ok(server.client(key).get("/tasks"))["items"]] == [-80]


def test_the_client_waits_as_long_as_a_429_asks(server):
    seen = []
    with client_of(server, server.new_key("slow", "viewer"), hooks={"response": [seen.append]}) as client:
        until(lambda: client.files.list().data == [] and any(each.status_code == 429 for each in seen))
    assert [each.status_code for each in seen[-2:]] == [429, 200]
    assert (seen[-2].headers["retry-after"], seen[-2].json()["error"]["code"]) == ("1", "rate_limit_exceeded")
