"""Send a scheduler's traces to a collector that discards them."""

from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from tempfile import TemporaryDirectory
from threading import Thread


class _Discard(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(200)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_: object, **__: object) -> None:
        """Log nothing."""


@contextmanager
def tracing_config(percent: int) -> Iterator[Path | None]:
    """Yield a configuration file that samples this share of traces, or None for 0."""
    if not percent:
        yield None
        return
    with HTTPServer(("127.0.0.1", 0), _Discard) as server, TemporaryDirectory() as folder:
        Thread(target=server.serve_forever, daemon=True).start()
        config = Path(folder, "wsaios.toml")
        config.write_text(
            f'[traces]\nendpoint = "http://127.0.0.1:{server.server_port}"\nsample_ratio = {percent / 100}\n'
        )
        try:
            yield config
        finally:
            server.shutdown()
