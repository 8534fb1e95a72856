"""How a batch's rows become prompts."""

from msgspec.structs import asdict

from wsaios.batches.rows.prompts import Prompts, RequestLines
from wsaios.definitions.batch_definitions import asked_by, no_effect
from wsaios.definitions.batch_options import BatchOptions
from wsaios.definitions.decision_models import refusal
from wsaios.definitions.template import Template
from wsaios.inference.formats.requests import check_answers
from wsaios.inference.serving.handler import ServedModel
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.message import option
from wsaios.kernel.models.model_kinds import EMBEDDING_MODEL, ModelKind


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
    asked = asked_by(asdict(options) | {"params": options.params or None})
    kind = EMBEDDING_MODEL if model is None else model.kind
    _check_inputs(options, attaches, kind)
    if model is None:
        if lines is not None:
            raise InvalidInput(option("model"), "the built-in model cannot answer a file in the OpenAI Batch format")
        if options.params:
            raise no_effect("params", "the built-in model takes no parameters")
        return Prompts(kind, asked, template) if asked.renders else None
    if lines is not None and not kind.forwards_any_url:
        check_answers(kind, lines.url)
    if attaches and model.backend.text_only:
        raise no_effect(attaches, "a local Hugging Face model reads only text; use a model on a server")
    max_labels = {
        served.name: served.backend.max_labels for served in (model, cheap) if served and served.backend.max_labels
    }
    if attaches and max_labels:
        raise refusal(option(attaches), min(max_labels), "reads only text")
    model.backend.check_params(option("params"), asked.params or {})
    # OpenAI rejects a request with both names, so a row's limit takes the name that the model's default has.
    limit = "max_completion_tokens" if "max_completion_tokens" in model.config.params else "max_tokens"
    return Prompts(kind, asked, template, lines, limit, max_labels=max_labels)


def _check_inputs(options: BatchOptions, attaches: str, kind: ModelKind) -> None:
    """Refuse what the rows would send beside their text, unless this kind of model takes it."""
    for name, what in (("system", "system text"), ("fields", "fields"), ("schema", "schema")):
        if name in kind.refused_options and getattr(options, name) is not None:
            raise no_effect(name, f"{kind.noun} takes no {what}")
    if attaches and "attach" in kind.refused_options:
        raise no_effect(attaches, f"{kind.noun} takes no attachments")
