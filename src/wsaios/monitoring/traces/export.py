"""Send spans to a collector over OTLP/HTTP, from a background thread."""

import asyncio
import os
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Final

from wsaios.kernel.errors import MissingExtra
from wsaios.kernel.ports.span import Span
from wsaios.kernel.trace import TraceContext
from wsaios.kernel.version import __version__

try:
    from opentelemetry import trace
    from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
    from opentelemetry.sdk.resources import SERVICE_NAME, OTELResourceDetector, Resource
    from opentelemetry.sdk.trace import ReadableSpan, SpanProcessor, TracerProvider
    from opentelemetry.sdk.trace.export import BatchSpanProcessor
    from opentelemetry.sdk.trace.sampling import ParentBasedTraceIdRatio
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
        self.provider = TracerProvider(ParentBasedTraceIdRatio(ratio), self._resource, shutdown_on_exit=False)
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
