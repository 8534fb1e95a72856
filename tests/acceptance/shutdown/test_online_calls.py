"""Online calls and batches while `wsaios serve` is stopped with SIGTERM."""

import signal
import socket
import subprocess
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from itertools import count
from threading import Event
from urllib.parse import urlsplit

import psycopg
import pytest

from tests.acceptance.model_service import USAGE, Reply, chat, delta, events, model_service
from tests.integration.server.openai_api.batch_helpers import client_of, refused
from tests.integration.server.openai_api.online_provider import Provider
from tests.integration.server.service.helpers import all_pages, finished, ok
from tests.polling import until
from tests.servers.output import has_crash
from tests.servers.wsaios_serve import ADMIN_KEY, Served

pytestmark = pytest.mark.slow
CONFIG = """
[models.m]
base_url = "{url}"
responses_api = false
running = 16
online_reserved = 8
price = {{ input = 1000, output = 2000 }}
"""
COST = 0.011  # of one call with USAGE
# Without a grace period of its own, the scheduler waits for a model call only because of --drain.
APP = "import wsaios\nscheduler = wsaios.Scheduler(grace_s=0)\n"
ENV = {"OPENAI_API_KEY": "sk-any", "NO_PROXY": "127.0.0.1"}
ROWS_PER_GATE = 20


def ask(client, text, **options):
    return client.chat.completions.create(model="m", messages=[{"role": "user", "content": text}], **options)


def text_of(chunks):
    return "".join(choice.delta.content or "" for chunk in chunks for choice in chunk.choices)


def address_of(server):
    return "127.0.0.1", urlsplit(server.url).port


def begin_to_stop(server):
    """Send SIGTERM, and wait until the server has closed its port."""

    def is_closed():
        with socket.socket() as probe:
            return probe.connect_ex(address_of(server)) != 0

    server.process.send_signal(signal.SIGTERM)
    until(is_closed)


@pytest.mark.regression
def test_calls_that_outlast_the_drain_time_get_errors_in_the_format_of_their_api(tmp_path):
    import openai  # noqa: PLC0415  # slow to import

    with Provider() as provider, ThreadPoolExecutor(1) as pool:
        (tmp_path / "wsaios.toml").write_text(CONFIG.format(url=provider.url))
        with (
            Served(tmp_path, "--drain", 1, env=ENV) as server,
            client_of(server, max_retries=0) as client,
            socket.create_connection(address_of(server)) as unfinished,
        ):
            head = "POST /api/v1/tasks HTTP/1.1\r\nHost: localhost\r\n"
            head += f"Authorization: Bearer {ADMIN_KEY}\r\nContent-Length: 9\r\n\r\n"
            unfinished.sendall(head.encode())
            whole = pool.submit(refused, 503, ask, client, "hold whole")
            streams = [
                ask(client, "hold chat", stream=True),
                client.responses.create(model="m", input="hold response", stream=True),
            ]
            provider.signal("held", "whole").wait()
            assert server.stop() == 0

            error = whole.result()
            assert (error.type, error.response.headers["retry-after"]) == ("server_error", "1")
            for stream in streams:
                with pytest.raises(openai.APIError, match="stopped before the answer was complete; try again"):
                    list(stream)
            with unfinished.makefile("rb") as answer:
                assert b" 503 " in answer.readline()
                assert b"may or may not have taken effect" in answer.read()
        assert not has_crash(server.output), server.output
    with Served(tmp_path, env=ENV) as server:
        assert [task["state"] for task in all_pages(server.http, "/tasks")] == ["cancelled"] * 3
        (usage,) = ok(server.http.get("/usage"))["items"]
        assert usage["input_tokens"] > 0


class Gates:
    """Scripts a provider to repeat each prompt and bill it. The end of ``GATE …`` waits until that gate is open."""

    def __init__(self, *names):
        self.open = {name: Event() for name in names}
        self.waiting = defaultdict(list)

    def __call__(self, request):
        prompt = request.body["messages"][-1]["content"]
        if request.body.get("stream"):
            return Reply(200, self._stream(prompt), {"content-type": "text/event-stream"}, USAGE)
        self._wait(prompt)
        return Reply(200, chat(prompt).body, billed=USAGE)

    def _stream(self, prompt):
        yield events(delta(prompt[:2])).body
        self._wait(prompt)
        last = {"choices": [{"index": 0, "delta": {}, "finish_reason": "stop"}]}
        yield events(delta(prompt[2:]), last, {"choices": [], "usage": USAGE}, "[DONE]").body

    def _wait(self, prompt):
        if (name := prompt.split()[0]) in self.open:
            self.waiting[name].append(prompt)
            self.open[name].wait()


class Deployment:
    """Two servers on one ledger. Calls go to `available`, as a load balancer would send them."""

    def __init__(self, stack, folder, ledger):
        self._stack = stack
        self._ledger = ledger
        self._arguments = (folder, "--app", "app:scheduler", "--ledger", ledger, "--drain", 120)
        self.clients = {}
        self.available = self.start()
        self.answered = []

    def start(self):
        server = self._stack.enter_context(Served(*self._arguments, env=ENV))
        self.clients[server] = self._stack.enter_context(client_of(server, max_retries=0, timeout=120))
        return server

    def call(self, server, prompt):
        assert text_of(ask(self.clients[server], prompt, stream=True)) == prompt
        self.answered.append(prompt)

    def call_without_stream(self, server, prompt):
        answer = ask(self.clients[server].with_raw_response, prompt).http_response.json()
        assert answer["choices"][0]["message"]["content"] == prompt
        self.answered.append(prompt)

    def wait_until_no_task_starts(self):
        """Wait until the leader has recorded that it stops. Its port is closed, so only the ledger shows that."""
        database, _, schema = self._ledger.partition("?schema=")
        query = "SELECT 1 FROM fact WHERE component = 'owner' AND key = 'stops' AND value IS NOT NULL"
        with psycopg.connect(database, autocommit=True, options=f"-c search_path={schema}") as connection:
            until(lambda: connection.execute(query).fetchone())

    def keep_calling(self, numbers, done):
        import openai  # noqa: PLC0415  # slow to import

        while not done.wait(0.05):
            server = self.available
            try:
                self.call(server, f"steady {next(numbers)}")
            except openai.APIConnectionError:
                # It came as the port closed. The comparison with the provider's requests shows that it was not sent on.
                assert server is not self.available


def restart_server(number, leaving, staying, *, is_owner, deployment, gates, pool):
    """Stop a server while each server has a stream at the provider, and the batch has rows there."""
    own, other, queued = f"own-{number}", f"other-{number}", f"queued-{number}"
    deployment.available = staying
    calls = [pool.submit(deployment.call, *each) for each in ((leaving, own), (staying, other))]
    calls.append(pool.submit(deployment.call_without_stream, staying, queued))
    until(lambda: all(name in gates.waiting[name] for name in (own, other, queued)))
    until(lambda: len(gates.waiting[queued]) > 1)
    begin_to_stop(leaving)
    gates.open[own].set()
    calls[0].result()
    gates.open[other].set()
    calls[1].result()
    if is_owner:
        # Until then it would start the rows behind the next gate, and wait for them.
        deployment.wait_until_no_task_starts()
        # It has no request left, but it runs the rows and the standby's call that came through the ledger.
        with pytest.raises(subprocess.TimeoutExpired):
            leaving.process.wait(1)
        deployment.call(staying, f"streamed beside the rows {number}")
        deployment.call_without_stream(staying, f"whole beside the rows {number}")
        assert "cannot pass streams on" not in staying.output
    gates.open[queued].set()
    calls[2].result()
    assert leaving.process.wait() == 0
    assert not has_crash(leaving.output), leaving.output
    until(lambda: staying.http.get(f"{staying.url}/readyz").json() == {"role": "owner"})
    return deployment.start()


@pytest.mark.timeout(300)
@pytest.mark.regression
def test_a_rolling_restart_loses_no_answer_and_usage_equals_the_bill(tmp_path, postgres):
    gates = Gates(*(f"{kind}-{number}" for kind in ("own", "other", "queued") for number in range(3)))
    rows = [f"queued-{number} row {row}" for number in range(3) for row in range(ROWS_PER_GATE)]
    rows += [f"last row {row}" for row in range(ROWS_PER_GATE)]
    capped_rows, done, numbers = len(rows) - 10, Event(), count()

    with model_service() as provider, ThreadPoolExecutor(7) as pool, ExitStack() as stack:
        provider.script = gates
        (tmp_path / "wsaios.toml").write_text(CONFIG.format(url=provider.url))
        (tmp_path / "app.py").write_text(APP)
        deployment = Deployment(stack, tmp_path, postgres.fresh())
        restart = partial(restart_server, deployment=deployment, gates=gates, pool=pool)
        first, second = deployment.available, deployment.start()
        body = {"handler": "model/m", "rows": [{"prompt": row} for row in rows], "max_cost": capped_rows * COST}
        batch = f"/batches/{ok(first.http.post('/batches', json=body), 201)['id']}"
        callers = [pool.submit(deployment.keep_calling, numbers, done) for _ in range(4)]
        try:
            third = restart(0, second, first, is_owner=False)
            fourth = restart(1, first, third, is_owner=True)
            http = restart(2, third, fourth, is_owner=True).http
        finally:
            for event in (done, *gates.open.values()):
                event.set()
        for caller in callers:
            caller.result()

        assert until(lambda: ok(http.get(batch))["stopped"])["reason"] == "cap"
        assert capped_rows <= sum(" row " in each for each in provider.prompts) <= capped_rows + 3
        ok(http.patch(batch, json={"max_cost": 100}))
        ok(http.post(f"{batch}/resume"))
        assert finished(http, batch)["ended"] == {"succeeded": len(rows)}
        assert [each["result"] for each in all_pages(http, f"{batch}/results")] == rows
        assert provider.prompts == sorted(rows + deployment.answered)
        (usage,) = ok(http.get("/usage"))["items"]
        billed = provider.billed["prompt_tokens"], provider.billed["completion_tokens"]
        assert (usage["input_tokens"], usage["output_tokens"]) == billed
        assert usage["cost"] == pytest.approx(len(provider.prompts) * COST)
