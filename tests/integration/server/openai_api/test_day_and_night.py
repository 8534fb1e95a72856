"""Two services, two tenants and two model servers go through a day on a shifted clock, with seeded traffic."""

import json
import random
import sqlite3
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Event, Lock, Thread

import pytest

from tests.integration.server.openai_api.batch_helpers import CHAT, answers, chat, client_of, counts, create, poll
from tests.integration.server.openai_api.chat_requests import ENV
from tests.integration.server.openai_api.online_provider import USAGE
from tests.polling import until
from tests.servers.wsaios_serve import ON_SQLITE, Served

EMBEDDINGS = "/v1/embeddings"
SLOTS = {CHAT: 4, EMBEDDINGS: 2}
PRIVATE = "private-words"
ROWS = 30
CLOCK = ("--handler", "tests.integration.server.openai_api.shifted_clock:ahead_s")
CONFIG = """
[models.chat]
running = 4
endpoints = [{{ base_url = "{0}" }}, {{ base_url = "{1}" }}]
health = {{ check = "none" }}
[models.embed]
running = 2
base_url = "{1}"
[access.quotas."*"]
running = 4
"""


class ModelServer(ThreadingHTTPServer):
    """Repeats each prompt, whose first word says what goes wrong. Rows, and streams that are held, wait for `night`."""

    request_queue_size = 64

    def __init__(self, night):
        super().__init__(("127.0.0.1", 0), ModelRequest)
        self.url = f"http://127.0.0.1:{self.server_port}/v1"
        self.night = night
        self.is_down = False
        self.refused_rows = 0
        self.running = Counter()
        self.peaks = Counter()
        self._lock = Lock()
        Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def count(self, path, change):
        with self._lock:
            self.running[path] += change
            self.peaks |= self.running


class ModelRequest(BaseHTTPRequestHandler):
    def log_message(self, *_):
        pass

    def do_POST(self):
        body = json.loads(self.rfile.read(int(self.headers["content-length"])))
        text = body.get("input") or body["messages"][-1]["content"]
        self.server.count(self.path, 1)
        time.sleep(0.02)  # so that calls overlap
        if text.startswith("row"):
            self.server.night.wait()
        self.server.count(self.path, -1)
        with suppress(ConnectionError):
            self.answer(text, streamed=body.get("stream"))

    def answer(self, text, *, streamed):
        if self.server.is_down:
            self.server.refused_rows += text.startswith("row")
            self.whole(502, {"error": {"message": f"no upstream for {text}"}})
        elif self.path == EMBEDDINGS:
            self.whole(200, {"data": [{"index": 0, "embedding": [len(text)]}], "usage": USAGE})
        elif text.startswith("refuse"):
            self.whole(400, {"error": {"message": f"cannot parse {text}"}})
        elif streamed:
            self.stream(text)
        else:
            choice = {"index": 0, "message": {"role": "assistant", "content": text}, "finish_reason": "stop"}
            self.whole(200, {"choices": [choice], "usage": USAGE})

    def stream(self, text):
        self.begin(200, "text/event-stream")
        self.event({"choices": [{"index": 0, "delta": {"content": text[:5]}}]})
        if text.startswith("hold"):
            self.server.night.wait()
        elif text.startswith("overload"):
            self.event({"error": {"message": f"overloaded by {text}", "code": 503}})
        elif not text.startswith("die"):
            self.event({"choices": [{"index": 0, "delta": {"content": text[5:]}, "finish_reason": "stop"}]})

    def begin(self, status, media_type):
        self.send_response(status)
        self.send_header("content-type", media_type)
        self.end_headers()

    def whole(self, status, document):
        self.begin(status, "application/json")
        self.wfile.write(json.dumps(document).encode())

    def event(self, document):
        self.wfile.write(f"data: {json.dumps(document)}\n\n".encode())


def chat_body(text, *, stream):
    return {"model": "chat", "messages": [{"role": "user", "content": text}], "stream": stream}


def check_call(http, kind, number):
    """Make a call, and check that it gets one whole answer, or the error that its kind causes."""
    text = f"{kind} {PRIVATE} {number}"
    if kind == "embed":
        assert http.post(EMBEDDINGS, json={"model": "embed", "input": text}).json()["data"][0]["embedding"] == [
            len(text)
        ]
        return
    response = http.post(CHAT, json=chat_body(text, stream=kind != "whole"))
    if kind == "whole":
        assert response.json()["choices"][0]["message"]["content"] == text
    elif kind in {"refuse", "outage"}:
        assert response.status_code == (400 if kind == "refuse" else 502)
        assert text in response.json()["error"]["message"]
    else:
        *chunks, last = [line.removeprefix("data: ") for line in response.text.splitlines() if line.startswith("data")]
        said = "".join(json.loads(chunk)["choices"][0]["delta"]["content"] for chunk in chunks)
        assert said == (text if kind == "stream" else text[:5])
        assert last == "[DONE]" if kind == "stream" else "error" in json.loads(last)


def traffic(rng, callers, kinds):
    """Let each caller make each kind of call, in a random order and several at a time."""
    calls = [(http, kind, rng.randrange(10**6)) for http in callers for kind in kinds]
    rng.shuffle(calls)
    with ThreadPoolExecutor(6) as threads:
        list(threads.map(lambda call: check_call(*call), calls))


def pass_minutes(folder, minutes):
    with (folder / "ahead").open("ab") as ahead:
        ahead.write(b"." * minutes)


def wait_for_refused_rows(servers):
    before = sum(server.refused_rows for server in servers)
    until(lambda: sum(server.refused_rows for server in servers) > before + len(servers))


def everything_stored(folder):
    with closing(sqlite3.connect(folder / "wsaios.db")) as ledger:
        tables = [name for (name,) in ledger.execute("SELECT name FROM sqlite_master WHERE type = 'table'")]
        return str([ledger.execute(f'SELECT * FROM "{table}"').fetchall() for table in tables])


def metrics_of(service):
    return service.http.get(f"{service.url}/metrics").text


def lose_the_leader_in_mid_stream(leader, standby, caller):
    with caller.stream("POST", CHAT, json=chat_body(f"hold {PRIVATE}", stream=True)) as response:
        events = (line for line in response.iter_lines() if line.startswith("data"))
        assert "hold" in next(events)
        leader.kill()
        (last,) = events
    assert json.loads(last.removeprefix("data: "))["error"]["status"] == 502
    until(lambda: standby.http.get(f"{standby.url}/readyz").json() == {"role": "owner"})


@pytest.mark.slow
@pytest.mark.timeout(300)
@pytest.mark.parametrize("seed", [1, pytest.param(2, marks=pytest.mark.exhaustive)])
@pytest.mark.regression
def test_a_day_and_a_night(tmp_path, seed):
    rng = random.Random(seed)
    night = Event()
    with ExitStack() as stack:
        servers = [stack.enter_context(ModelServer(night)) for _ in range(2)]
        for server in servers:
            stack.callback(server.shutdown)
        (tmp_path / "wsaios.toml").write_text(CONFIG.format(*(server.url for server in servers)))
        pass_minutes(tmp_path, 0)
        first = stack.enter_context(Served(tmp_path, *ON_SQLITE, *CLOCK, env=ENV))
        second = stack.enter_context(Served(tmp_path, *ON_SQLITE, *CLOCK, env=ENV))
        stack.callback(night.set)
        keys = [first.new_key(tenant, "submitter") for tenant in ("sales", "support")]
        callers = [service.client(key, base_url=service.url) for service in (first, second) for key in keys]
        sales = stack.enter_context(client_of(second, keys[0]))

        # In the morning, some streams break off, and an index is built.
        lines = [chat(row) | {"url": EMBEDDINGS, "body": {"model": "embed", "input": "page"}} for row in range(ROWS)]
        index = create(sales, lines, EMBEDDINGS)
        traffic(rng, callers, ["overload"])
        traffic(rng, callers, ["whole", "stream", "embed", "refuse", "die"] * 2)
        assert counts(poll(sales, index)) == (ROWS, ROWS, 0)

        # After a change of leader, a batch takes every slot that it can get.
        pass_minutes(tmp_path, 6 * 60)
        lose_the_leader_in_mid_stream(first, second, callers[-1])
        third = stack.enter_context(Served(tmp_path, *ON_SQLITE, *CLOCK, env=ENV))
        callers = [service.client(key, base_url=service.url) for service in (second, third) for key in keys]
        batch = create(sales, [chat(row, f"row {row}", model="chat") for row in range(ROWS)])
        load = {"slots": 4, "busy": 3, "waiting": ROWS - 3}
        until(lambda: load in [model["load"] for model in second.http.get("/models").json()["items"]])
        traffic(rng, callers, ["whole", "stream", "embed"])

        # Both servers are down all night.
        for server in servers:
            server.is_down = True
        night.set()
        traffic(rng, callers, ["outage"] * 4)
        until(lambda: 'wsaios_model_up{model="chat"} 0' in metrics_of(second))
        assert 'wsaios_model_endpoints_down{model="chat"} 2' in metrics_of(second)
        for _ in range(2):
            pass_minutes(tmp_path, rng.randrange(6 * 60, 9 * 60))
            wait_for_refused_rows(servers)
        for server in servers:
            server.is_down = False
        traffic(rng, callers, ["whole", "stream", "embed"])

        assert answers(sales, poll(sales, batch)) == {str(row): f"row {row}" for row in range(ROWS)}
        assert 'wsaios_model_up{model="chat"} 1' in metrics_of(second)
        assert all(words in second.output for words in ("keeps failing", "answers again", "of model/chat failed"))
        assert all(server.peaks <= Counter(SLOTS) for server in servers)
        assert PRIVATE not in first.output + second.output + third.output
        until(lambda: PRIVATE not in everything_stored(tmp_path))
