"""A proxy that records what a real model server receives."""

import json
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

import httpx


@contextmanager
def recording(base_url):
    """Yield a base URL that leads to this one, and a list with the path and the body of each POST."""
    with (
        httpx.Client(base_url=base_url.removesuffix("/v1"), trust_env=False, timeout=300) as upstream,
        ThreadingHTTPServer(("127.0.0.1", 0), _Request) as proxy,
    ):
        proxy.upstream = upstream
        proxy.received = []
        Thread(target=proxy.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield f"http://127.0.0.1:{proxy.server_port}/v1", proxy.received
        finally:
            proxy.shutdown()


class _Request(BaseHTTPRequestHandler):
    def log_message(self, *_):
        pass

    def do_GET(self):
        self._forward(None)

    def do_POST(self):
        body = json.loads(self.rfile.read(int(self.headers["content-length"])))
        self.server.received.append((self.path, body))
        self._forward(body)

    def _forward(self, body):
        with self.server.upstream.stream(self.command, self.path, json=body, headers={"connection": "close"}) as answer:
            self.send_response(answer.status_code)
            self.send_header("content-type", answer.headers["content-type"])
            self.end_headers()
            for data in answer.iter_bytes():
                self.wfile.write(data)
