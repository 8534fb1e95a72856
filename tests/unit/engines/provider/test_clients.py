"""The exceptions that real HTTP clients raise against a failing server."""

import json
import socket
import urllib.request
from collections.abc import Iterator
from contextlib import closing, nullcontext
from http.server import BaseHTTPRequestHandler, HTTPServer
from threading import Thread
from urllib.error import HTTPError

import httpx
import pytest
import requests
import tenacity

from wsaios.engines.invoke.failures import failure_of
from wsaios.engines.provider.classify import classify
from wsaios.kernel.ports.engine import Cause


class Failing(BaseHTTPRequestHandler):
    """Answers with the status in the path, drops the connection, or cuts the body short."""

    def do_GET(self):
        how = self.path[1:]
        if how == "drop":
            return
        body = json.dumps({"error": {"message": "the provider's words"}}).encode()
        self.send_response(200 if how == "cut" else int(how))
        self.send_header("Content-Length", str(len(body) + (how == "cut")))
        if how == "429":
            self.send_header("Retry-After", "9")
            self.send_header("Retry-After-Ms", "1500")
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    with HTTPServer(("127.0.0.1", 0), Failing) as server:
        thread = Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()
        thread.join()


def with_httpx(url):
    httpx.get(url, trust_env=False, verify=False).raise_for_status()  # noqa: S501  # plain HTTP needs no certificates


def with_requests(url):
    with requests.Session() as session:
        session.trust_env = False
        session.get(url).raise_for_status()


def with_urllib(url):
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url) as response:
        response.read()


with_tenacity = tenacity.retry(stop=tenacity.stop_after_attempt(1))(with_httpx)
CLIENTS = pytest.mark.parametrize(
    "client", [with_httpx, with_requests, with_urllib, with_tenacity], ids=["httpx", "requests", "urllib", "tenacity"]
)


def classified(client, url):
    try:
        client(url)
    except Exception as error:  # noqa: BLE001  # every client has classes of its own
        with closing(error) if isinstance(error, HTTPError) else nullcontext():
            found = classify(error)
            return found and (found.cause, found.wait_s)
    raise AssertionError("the call succeeded")


@CLIENTS
@pytest.mark.parametrize(
    "how, expected",
    [
        ("429", (Cause.RATE_LIMIT, 1.5)),
        ("503", (Cause.OVERLOAD, 0)),
        ("502", (Cause.OUTAGE, 0)),
        ("drop", (Cause.OUTAGE, 0)),
        ("cut", (Cause.OUTAGE, 0)),
        ("401", (Cause.ACCOUNT, 0)),
        ("400", (Cause.REQUEST, 0)),
        ("500", None),
    ],
)
def test_every_client_gives_the_same_cause(url, client, how, expected):
    assert classified(client, f"{url}/{how}") == expected


@CLIENTS
def test_a_refused_connection_is_an_outage(client):
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        assert classified(client, f"http://127.0.0.1:{unused.getsockname()[1]}") == (Cause.OUTAGE, 0)


def test_a_wrapper_does_not_hide_the_providers_message(url):
    with pytest.raises(tenacity.RetryError) as caught:
        with_tenacity(f"{url}/401")
    failure = failure_of(caught.value, classify(caught.value).source)
    assert failure.kind == "RetryError"
    assert "Caused by HTTPStatusError: Client error '401" in failure.message
    assert "the provider's words" in failure.message
