"""How a batch's rows become prompts."""

from typing import Any

from wsaios.batches.rows.prompts import Prompts, RequestLines
from wsaios.definitions.batch_definitions import no_effect
from wsaios.definitions.batch_options import BatchOptions
from wsaios.definitions.decision_models import refusal
from wsaios.definitions.examples import encode_examples
from wsaios.definitions.labels import check_labels
from wsaios.definitions.template import Template
from wsaios.inference.serving.handler import ServedModel
from wsaios.kernel.batch_definition import EXAMPLES, examples_digest, label_schema
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.message import option
from wsaios.kernel.model_kinds import EMBEDDING_MODEL, ModelKind


def prompts_of(
    options: BatchOptions,
    model: ServedModel | None,
    *,
    attaches: str = "",
    mapped: bool = False,
    lines: RequestLines | None = None,
    cheap: ServedModel | None = None,
) -> Prompts | None:
    """Return how rows become arguments for `model`, which is None for a built-in one; None to pass them unchanged.

    `options` have been validated. `attaches` is the option that gives rows attachments, if any does.
    `mapped` says that columns are mapped.
    `cheap` is the cheap model, if the batch has one that is not built in.

    Raises:
        InvalidInput: names the option that is invalid or does not apply to this model.
    """
    # Rows with attachments differ even if their text does not.
    template = (
        None
        if options.prompt is None
        else Template.parse(options.prompt, option("prompt"), allow_constant=bool(attaches))
    )
    if template is not None and mapped:
        reason = "cannot be combined with a template, whose placeholders name the columns"
        raise InvalidInput(option("mapping"), reason, code="conflict")
    labels = None if options.labels is None else check_labels(option("labels"), options.labels)
    schema = options.schema if labels is None else label_schema(labels, several=bool(options.multi_label))
    examples = None if options.examples is None else examples_digest(encode_examples(options.examples))
    given = (("system", options.system), ("params", options.params or None), ("schema", schema), (EXAMPLES, examples))
    shared: dict[str, Any] = {name: value for name, value in given if value is not None}
    kind = EMBEDDING_MODEL if model is None else model.kind
    _check_inputs(options, attaches, kind)
    if model is None:
        if lines is not None:
            raise InvalidInput(option("model"), "the built-in model cannot answer a file in the OpenAI Batch format")
        if options.params:
            raise no_effect("params", "the built-in model takes no parameters")
        return None if template is None and labels is None else Prompts(kind, template=template, shared=shared)
    if attaches and model.backend.text_only:
        raise no_effect(attaches, "a local Hugging Face model reads only text; use a model on a server")
    max_labels = {
        served.name: served.backend.max_labels for served in (model, cheap) if served and served.backend.max_labels
    }
    if attaches and max_labels:
        raise refusal(option(attaches), min(max_labels), "reads only text")
    model.backend.check_params(option("params"), shared.get("params", {}))
    # OpenAI rejects a request with both names, so a row's limit takes the name that the model's default has.
    limit = "max_completion_tokens" if "max_completion_tokens" in model.config.params else "max_tokens"
    return Prompts(kind, template, shared, lines, limit, max_labels=max_labels)


def _check_inputs(options: BatchOptions, attaches: str, kind: ModelKind) -> None:
    """Refuse what the rows would send beside their text, unless this kind of model takes it."""
    for name, what in (("system", "system text"), ("fields", "fields"), ("schema", "schema")):
        if name in kind.refused_options and getattr(options, name) is not None:
            raise no_effect(name, f"{kind.noun} takes no {what}")
    if attaches and "attach" in kind.refused_options:
        raise no_effect(attaches, f"{kind.noun} takes no attachments")
