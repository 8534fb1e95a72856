"""A collector that receives spans over OTLP/HTTP on a free port of 127.0.0.1."""

from contextlib import contextmanager
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Condition, Event, Thread


@dataclass
class Span:
    name: str
    trace: str
    id: str
    parent: str
    start_ns: int
    end_ns: int
    attributes: dict
    failed: bool
    service: str


class Collector(ThreadingHTTPServer):
    """Keeps the spans and the raw requests. While `answering` is clear, it leaves every request open."""

    daemon_threads = True

    def __init__(self):
        super().__init__(("127.0.0.1", 0), _Export)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.spans, self.bodies, self.headers = [], [], []
        self.arrived, self.answering = Condition(), Event()
        self.answering.set()

    def handle_error(self, *_):
        """Ignore clients that disconnect."""

    def wait(self, trace, count):
        """Return a trace once it has `count` spans."""
        with self.arrived:
            assert self.arrived.wait_for(lambda: len(self.of(trace)) >= count, 60), tree(self.of(trace))
            return self.of(trace)

    def of(self, trace):
        return [span for span in self.spans if span.trace == trace]

    def named(self, name):
        return [span for span in self.spans if span.name == name]


def tree(spans):
    """Draw the spans as indented names, with siblings by start and failures marked by "!"."""
    ids = {span.id for span in spans}
    assert len(ids) == len(spans)

    def lines(siblings, depth):
        for span in sorted(siblings, key=lambda span: (span.start_ns, span.end_ns)):
            yield "  " * depth + span.name + "!" * span.failed
            yield from lines([each for each in spans if each.parent == span.id], depth + 1)

    return list(lines([span for span in spans if span.parent not in ids], 0))


class _Export(BaseHTTPRequestHandler):
    def do_POST(self):
        from opentelemetry.proto.collector.trace.v1 import trace_service_pb2  # noqa: PLC0415  # slow to import

        body = self.rfile.read(int(self.headers["Content-Length"]))
        self.server.answering.wait()
        assert self.path == "/v1/traces"
        with self.server.arrived:
            self.server.bodies.append(body)
            self.server.headers.append(self.headers)
            for group in trace_service_pb2.ExportTraceServiceRequest.FromString(body).resource_spans:
                service = _attributes(group.resource)["service.name"]
                self.server.spans += [_span(each, service) for scope in group.scope_spans for each in scope.spans]
            self.server.arrived.notify_all()
        self.send_response(200)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_):
        pass


def _attributes(message):
    return {each.key: getattr(each.value, each.value.WhichOneof("value")) for each in message.attributes}


def _span(span, service):
    ids = span.trace_id.hex(), span.span_id.hex(), span.parent_span_id.hex()
    times = span.start_time_unix_nano, span.end_time_unix_nano
    return Span(span.name, *ids, *times, _attributes(span), span.status.code == 2, service)


@contextmanager
def collecting():
    with Collector() as collector:
        thread = Thread(target=collector.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield collector
        finally:
            collector.answering.set()
            collector.shutdown()
            thread.join()
