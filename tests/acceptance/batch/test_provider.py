"""``batch run`` against a provider that fails, in every kind of lane."""

import json
from collections import Counter
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

import pytest

from tests.acceptance.batch.folder import batch_arguments, traced

CLIENT = """
import asyncio, http.client, json

class ApiError(Exception):
    pass

def ask(text):
    connection = http.client.HTTPConnection("127.0.0.1", %d)
    connection.request("POST", "/", text)
    response = connection.getresponse()
    body = json.load(response)
    if response.status != 200:
        error = ApiError(f"{response.status} {body}")
        error.status_code, error.body = response.status, body
        raise error
    return body

async def aask(text):
    return await asyncio.to_thread(ask, text)

def ask_all(rows):
    return [ask(row["text"]) for row in rows]
"""
LANES = pytest.mark.parametrize(
    "handler, options",
    [
        pytest.param("api:aask", (), id="coroutine"),
        pytest.param("api:ask", (), id="thread", marks=pytest.mark.slow),
        pytest.param("api:ask", ("--lane", "process"), id="process"),
        pytest.param("api:ask_all", ("--batch-size", "4"), id="batched", marks=pytest.mark.slow),
    ],
)
ROWS = 60


class Call(BaseHTTPRequestHandler):
    def do_POST(self):
        text = self.rfile.read(int(self.headers["content-length"])).decode()
        self.server.calls.append(text)
        answer = self.server.answer(text)
        if answer is None:
            return
        body = json.dumps(answer[1]).encode()
        self.send_response(answer[0])
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


class Provider(ThreadingHTTPServer):
    """`answer(text)` returns (status, body), or None to drop the connection."""

    request_queue_size = 128

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Call)
        self.calls = []
        self.answer = works


def works(text):
    return 200, text.upper()


@pytest.fixture
def provider(folder):
    with Provider() as server:
        folder.write("api.py", CLIENT % server.server_port)
        folder.texts("in.csv", ROWS)
        thread = Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        yield server
        server.shutdown()
        thread.join()


@LANES
def test_a_wrong_key_stops_the_run_and_the_same_command_resumes(folder, provider, handler, options):
    options = (*options, "--running", "2", "--max-attempts", "1", "--quiet")
    provider.answer = lambda _: (401, "Incorrect API key")
    stopped = folder.batch("in.csv", handler, *options)
    assert stopped.status == 2
    assert "401 Incorrect API key" in stopped.err
    assert len(provider.calls) < 10
    assert "r.jsonl" not in folder.names()
    provider.answer = works
    assert folder.batch("in.csv", handler, *options).status == 0
    assert len(folder.lines("r.jsonl")) == ROWS


@LANES
def test_an_outage_holds_the_batch_until_the_provider_is_back(folder, provider, handler, options):
    provider.answer = lambda _: None
    with traced(folder, batch_arguments("in.csv", handler, *options, "--running", "2", "--max-attempts", "1")) as run:
        run.wait_for_note("holding the batch")
        provider.answer = works
        assert run.end().status == 0
    assert [line["result"] for line in folder.lines("r.jsonl")] == [f"TEXT {row + 1}" for row in range(ROWS)]


@pytest.mark.slow
@pytest.mark.regression
def test_a_run_that_gets_only_rate_limits_warns_with_the_whole_message_and_keeps_waiting(folder, provider):
    provider.answer = lambda _: (429, "Too many requests. " * 20 + "\n* limit: 0")
    with traced(folder, batch_arguments("in.csv", "api:ask", "--outage-timeout", "0.2", "--quiet")) as run:
        run.wait_for_note("limit: 0")
        provider.answer = works
        assert run.end().status == 0


def test_a_long_outage_stops_the_run_and_keep_going_fails_the_rows(folder, provider):
    provider.answer = lambda _: (502, "Bad Gateway")
    stopped = folder.batch("in.csv", "api:ask", "--max-attempts", "1", "--outage-timeout", "0.2", "--json")
    assert (stopped.status, stopped.json["failed"], stopped.json["finished"]) == (75, 0, False)
    assert stopped.json["stopped"] == {"reason": "outage", "message": "ApiError: 502 Bad Gateway"}
    done = folder.batch("in.csv", "api:ask", "--max-attempts", "1", "--keep-going", "--json")
    assert done.status == 1
    assert done.json["top_errors"] == [{"type": "ApiError", "message": "502 Bad Gateway", "rows": ROWS}]


def test_a_rejected_row_is_asked_once_and_the_summary_counts_the_errors(folder, provider):
    def answer(text):
        if text == "text 1":
            return 400, "content_filter \x1b[2J"
        return (400, f"{text} is too long") if text.endswith("7") else works(text)

    provider.answer = answer
    done = folder.batch("in.csv", "api:ask")
    assert done.status == 1
    assert set(Counter(provider.calls).values()) == {1}
    assert done.out.splitlines()[1:3] == [
        "  6 rows: ApiError: 400 text 7 is too long",
        "  1 row: ApiError: 400 content_filter [2J",
    ]


def test_an_unusable_result_is_not_asked_for_again(folder, provider):
    provider.answer = lambda text: (200, float("nan")) if text == "text 1" else works(text)
    assert "1 row: ResultNotJson" in folder.batch("in.csv", "api:ask").out
    assert len(provider.calls) == ROWS
