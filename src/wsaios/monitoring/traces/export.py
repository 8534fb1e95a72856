"""Send spans to a collector over OTLP/HTTP, from a background thread."""

import asyncio
import os
import threading
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Final

from wsaios.kernel.errors import MissingExtra
from wsaios.kernel.monitoring.trace import TraceContext
from wsaios.kernel.ports.span import Span
from wsaios.kernel.version import __version__

try:
    from opentelemetry import metrics, propagate, trace
    from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
    from opentelemetry.sdk.metrics import MeterProvider
    from opentelemetry.sdk.resources import SERVICE_NAME, OTELResourceDetector, Resource
    from opentelemetry.sdk.trace import ReadableSpan, SpanProcessor, TracerProvider
    from opentelemetry.sdk.trace.export import BatchSpanProcessor
    from opentelemetry.sdk.trace.id_generator import RandomIdGenerator
    from opentelemetry.sdk.trace.sampling import ParentBasedTraceIdRatio, TraceIdRatioBased
    from opentelemetry.sdk.util.instrumentation import InstrumentationScope
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator
except ModuleNotFoundError as error:
    raise MissingExtra("OpenTelemetry, which traces need,", "traces") from error

FLUSH_S: Final = 2.0
"""How long a stop waits for the collector."""
_QUEUE_SPANS: Final = 16_384
"""One commit can finish thousands of tasks, so the library's default of 2,048 would drop spans of a short burst."""
_SCOPE: Final = InstrumentationScope("wsaios", __version__)
_SAMPLED: Final = trace.TraceFlags(trace.TraceFlags.SAMPLED)
_UNSET: Final = trace.Status()
_ERROR: Final = trace.Status(trace.StatusCode.ERROR)
_DRAWN_IDS: Final[ContextVar[list[int] | None]] = ContextVar("wsaios_drawn_trace_ids", default=None)
"""A list, so that an id is used once even if the context is copied."""


class _IdGenerator(RandomIdGenerator):
    def generate_trace_id(self) -> int:
        """Return the id that was drawn for the current request, if any, or else a new one."""
        drawn = _DRAWN_IDS.get()
        return drawn.pop() if drawn else super().generate_trace_id()


class Exporter(SpanProcessor):
    """Exports spans between `start` and `stop`. If the collector falls behind, the oldest spans are dropped.

    Attributes:
        provider: Creates live spans, such as those of requests, which are exported too.
    """

    def __init__(self, url: str, ratio: float) -> None:
        self.ratio = ratio
        self._url = url
        named = SERVICE_NAME in OTELResourceDetector().detect().attributes
        self._resource = Resource.create({} if named else {SERVICE_NAME: "wsaios"})
        self._ids = _IdGenerator()
        self._sampled_below = TraceIdRatioBased(ratio).bound
        self.provider = TracerProvider(
            ParentBasedTraceIdRatio(ratio), self._resource, shutdown_on_exit=False, id_generator=self._ids
        )
        self.provider.add_span_processor(self)
        self._tracer = self.provider.get_tracer(_SCOPE.name, _SCOPE.version)
        self._queue: BatchSpanProcessor | None = None

    def start(self) -> None:
        """Start the thread that sends spans."""
        if self._queue is None:
            size = None if os.environ.get("OTEL_BSP_MAX_QUEUE_SIZE") else _QUEUE_SPANS
            self._queue = BatchSpanProcessor(OTLPSpanExporter(self._url), max_queue_size=size)

    async def stop(self) -> None:
        """Send the remaining spans, but wait at most `FLUSH_S` for that."""
        queue = self._queue
        self._queue = None
        if queue is None:
            return
        # A daemon, so that a collector that does not answer cannot delay the exit either.
        flushing = threading.Thread(target=queue.shutdown, name="wsaios-traces", daemon=True)
        flushing.start()
        await asyncio.to_thread(flushing.join, FLUSH_S)
        if flushing.is_alive():
            # This ends the retries.
            queue.span_exporter.shutdown()

    def share(self) -> None:
        """Export the spans that handlers and libraries open, unless the application has its own tracer provider."""
        if isinstance(trace.get_tracer_provider(), trace.ProxyTracerProvider):
            trace.set_tracer_provider(self.provider)

    def on_end(self, span: ReadableSpan) -> None:
        """Queue a span."""
        if (queue := self._queue) is not None:
            queue.on_end(span)

    def emit(self, span: Span) -> None:
        """Queue a span whose ids and times are given. A tracer would choose its own ids, and take longer."""
        self.on_end(
            ReadableSpan(
                span.name,
                _context(span.context),
                _context(span.parent) if span.parent.span_id else None,
                self._resource,
                span.attributes if span.error is None else {**span.attributes, "error.type": span.error},
                kind=trace.SpanKind[span.kind],
                status=_UNSET if span.error is None else _ERROR,
                start_time=span.start_us * 1000,
                end_time=max(span.start_us, span.end_us) * 1000,
                instrumentation_scope=_SCOPE,
            )
        )

    def draw_trace(self, headers: Iterable[tuple[bytes, bytes]]) -> TraceContext | None:
        """Choose the trace that an HTTP request begins, and whether it is sampled, without the cost of a span.

        Return None if its headers may continue a trace, or if the application records metrics of every request.
        """
        fields = {field.lower().encode() for field in propagate.get_global_textmap().fields}
        if any(name in fields for name, _ in headers) or isinstance(metrics.get_meter_provider(), MeterProvider):
            return None
        trace_id = self._ids.generate_trace_id()
        is_sampled = trace_id & TraceIdRatioBased.TRACE_ID_LIMIT < self._sampled_below
        return TraceContext(trace_id, self._ids.generate_span_id(), is_sampled)

    def begin_with(self, drawn: TraceContext) -> None:
        """Give a drawn trace to the next root span of this asyncio task, so that the request is not sampled twice."""
        _DRAWN_IDS.set([drawn.trace_id])

    @contextmanager
    def serving_rpc(self, method: str, metadata: Mapping[str, str]) -> Iterator[None]:
        """Run the block in the span of a gRPC call, which continues the trace in its metadata."""
        with self._tracer.start_as_current_span(
            method,
            TraceContextTextMapPropagator().extract(metadata),
            trace.SpanKind.SERVER,
            {"rpc.system.name": "grpc", "rpc.method": method},
            record_exception=False,
            set_status_on_exception=False,
        ) as span:
            try:
                yield
            except Exception as error:
                span.set_attribute("error.type", type(error).__name__)
                span.set_status(_ERROR)
                raise


def _context(span: TraceContext) -> trace.SpanContext:
    return trace.SpanContext(span.trace_id, span.span_id, is_remote=False, trace_flags=_SAMPLED)
