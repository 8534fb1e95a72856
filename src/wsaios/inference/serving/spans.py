"""Record a call of a model as spans, named as in OpenTelemetry's conventions for generative AI."""

import asyncio
import secrets
import time
from collections.abc import Sequence

from wsaios.inference.serving.calls import Answer, Call
from wsaios.inference.serving.meter import safe_count, safe_name
from wsaios.kernel.monitoring.trace import TraceContext, parse_traceparent
from wsaios.kernel.ports.engine import Attempt
from wsaios.kernel.ports.model import ModelInput, ModelOutput
from wsaios.kernel.ports.span import Attributes, Emit, Span
from wsaios.kernel.ports.trace_context import enter_span


class ModelSpans:
    """Gives each sampled row of a call its own span, since the rows can belong to different traces and tenants."""

    def __init__(self, emit: Emit, operation: str, model: str, provider: str) -> None:
        self._emit = emit
        self._name = f"{operation} {model}"
        self._attributes: Attributes = {
            "gen_ai.operation.name": operation,
            "gen_ai.request.model": model,
            "gen_ai.provider.name": provider,
        }

    async def call(self, call: Call, attempts: Sequence[Attempt], inputs: Sequence[ModelInput]) -> Sequence[Answer]:
        """Await `call` within the span of the first sampled row, which a model's server then gets."""
        traces = {given.row: parse_traceparent(attempts[given.row].traceparent) for given in inputs}
        parents = {row: parent for row, parent in traces.items() if parent is not None and parent.sampled}
        if not parents:
            return await call(inputs)
        spans = {row: parent.child(secrets.token_hex(8)) for row, parent in parents.items()}
        answers: Sequence[Answer | BaseException] = ()
        start_us = time.time_ns() // 1000
        try:
            # A task has its own context variables.
            answers = outputs = await asyncio.create_task(_within(next(iter(spans.values())), call, inputs))
        except BaseException as error:
            answers = [error] * len(inputs)
            raise
        finally:
            end_us = time.time_ns() // 1000
            for row, span in spans.items():
                own = [answer for given, answer in zip(inputs, answers, strict=False) if given.row == row]
                failed = next((type(answer).__name__ for answer in own if isinstance(answer, BaseException)), None)
                attributes = self._attributes | _usage([answer for answer in own if isinstance(answer, ModelOutput)])
                self._emit(Span(self._name, span, parents[row], start_us, end_us, attributes, failed, "CLIENT"))
        return outputs


async def _within(span: TraceContext, call: Call, inputs: Sequence[ModelInput]) -> Sequence[Answer]:
    enter_span(span)
    return await call(inputs)


def _usage(outputs: list[ModelOutput]) -> Attributes:
    attributes = Attributes()
    if any(output.input_tokens is not None for output in outputs):
        attributes["gen_ai.usage.input_tokens"] = sum(safe_count(output.input_tokens) for output in outputs)
    if any(output.output_tokens is not None for output in outputs):
        attributes["gen_ai.usage.output_tokens"] = sum(safe_count(output.output_tokens) for output in outputs)
    parts = {
        "gen_ai.usage.cache_read.input_tokens": sum(safe_count(output.cached_input_tokens) for output in outputs),
        "gen_ai.usage.cache_write.input_tokens": sum(safe_count(output.cache_write_tokens) for output in outputs),
        "gen_ai.usage.reasoning.output_tokens": sum(safe_count(output.reasoning_tokens) for output in outputs),
    }
    attributes.update((name, count) for name, count in parts.items() if count)
    if reasons := [safe_name(output.finish_reason) for output in outputs if output.finish_reason]:
        attributes["gen_ai.response.finish_reasons"] = reasons
    return attributes
