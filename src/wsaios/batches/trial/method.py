"""What the methods section of a paper needs to say about a batch."""

from collections.abc import Iterator, Mapping
from datetime import datetime
from typing import Any

import msgspec
from msgspec.structs import replace

from wsaios.definitions.examples import decode_examples
from wsaios.definitions.model_inputs import merge_params
from wsaios.kernel.batches.batch_definition import BatchDefinition
from wsaios.kernel.batches.model_versions import ModelVersion, merged
from wsaios.kernel.reports.views import BatchView
from wsaios.tables.output.table import json_text


class Method(msgspec.Struct, frozen=True):
    """What a model was asked, when its first batch was submitted, and which of its versions answered."""

    prompt: str | None
    system: str | None
    labels: dict[str, str] | None
    multi_label: bool
    schema: dict[str, Any] | None
    params: dict[str, Any] | None
    submitted_at: datetime | None = None
    model_versions: tuple[ModelVersion, ...] = ()
    examples: int = 0


def method_of(asked: BatchDefinition, meta: Mapping[str, Any]) -> Method:
    """Return what a batch with this definition asks, including what its `meta` adds."""
    more = meta.get("method", {})
    system = more.get("system") if asked.system is None else asked.system
    params = merge_params(more.get("params", {}), asked.params or {}) or None
    prompt = asked.prompt or more.get("prompt")
    examples = 0 if asked.examples is None else len(decode_examples(asked.examples))
    return Method(prompt, system, asked.labels, asked.multi_label, asked.schema, params, examples=examples)


def with_batch(method: Method, batch: BatchView) -> Method:
    """Add the date and the model versions of a further batch."""
    versions = merged(method.model_versions, batch.model_versions)
    return replace(method, submitted_at=method.submitted_at or batch.created_at, model_versions=versions)


def method_fields(method: Method) -> Iterator[tuple[str, str]]:
    """Yield the name and the text of each part that is set. A text may have several lines."""
    labels = (f"{label}: {about}" if about else label for label, about in (method.labels or {}).items())
    parts = {
        "prompt": method.prompt,
        "system text": method.system,
        "labels (any number)" if method.multi_label else "labels": "\n".join(labels),
        "examples": f"{method.examples:,}" if method.examples else "",
        "schema": method.schema and json_text(method.schema),
        "parameters": method.params and json_text(method.params),
        "submitted": method.submitted_at and f"{method.submitted_at:%Y-%m-%d %H:%M} UTC",
        "model versions": "\n".join(map(str, method.model_versions)),
    }
    return ((name, text) for name, text in parts.items() if text)
