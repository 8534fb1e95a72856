"""Validate the options of a batch in which a cheap model answers first."""

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Any, Final

from wsaios.definitions.calls import check_name
from wsaios.definitions.labels import find_label, spelling_of
from wsaios.kernel.codec.text import listed
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.message import option
from wsaios.kernel.models.model_kinds import EMBEDDING_MODEL
from wsaios.kernel.tasks.task import MODEL, HandlerSpec, kind_of

WHOLE_REQUEST: Final = "does not apply to whole requests, whose responses name their model and never compare equal"


def model_name(field: str, value: object) -> str:
    """Return the name of a model, which may be given as that of its handler. Raises `InvalidInput`."""
    name = check_name(field, value).removeprefix(MODEL)
    if not name:
        raise InvalidInput(field, "must be the name of a model")
    return check_name(field, MODEL + name).removeprefix(MODEL)


def share(field: str, value: object) -> float:
    """Return a number between 0 and 1, both excluded. Raises `InvalidInput`."""
    if isinstance(value, bool) or not isinstance(value, int | float) or not 0 < value < 1:
        raise InvalidInput(field, f"must be a number above 0 and below 1, such as 0.95, not {value!r:.80}")
    return float(value)


def shares_by_label(field: str, value: object) -> dict[str, float]:
    """Return the share of each label in a mapping, or in one or more texts ``LABEL=SHARE``. Raises `InvalidInput`."""
    if isinstance(value, Mapping):
        pairs = [(str(spelling_of(label)).strip(), target) for label, target in value.items()]
    else:
        pairs = [_label_and_share(field, pair) for pair in (value if isinstance(value, list | tuple) else [value])]
    shares = {label: share(field, target) for label, target in pairs}
    if not shares or len(shares) < len(pairs):
        raise InvalidInput(field, "must name at least one label, and each label only once")
    return shares


def _label_and_share(field: str, text: object) -> tuple[str, float]:
    label, _, number = text.rpartition("=") if isinstance(text, str) else ("", "", "")
    if label.strip():
        with suppress(ValueError):
            return label.strip(), float(number)
    raise InvalidInput(field, f"must be a label and a share, such as fraud=0.9, not {text!r:.80}")


def cheap_handlers(options: Mapping[str, Any]) -> list[str]:
    """Return the handler of the cheap model that a batch's options name, if they name one. Raises `InvalidInput`."""
    name = options.get("cheap_model")
    return [] if name is None else [MODEL + model_name(option("cheap_model"), name)]


def cascade_fields(
    options: Mapping[str, Any], handlers: Sequence[str], specs: Callable[[str], HandlerSpec | None]
) -> dict[str, Any]:
    """Return the fields of a definition that follow from its cheap model. `handlers` are those of the batch's stages.

    Raises:
        InvalidInput: the validated `options` cannot work with these handlers.
    """
    if "cheap_model" not in options:
        if given := options.keys() & {"agreement", "confidence", "recall"}:
            raise InvalidInput(option(min(given)), "applies only with " + option("cheap_model"), code="no_effect")
        return {}
    if reason := why_no_cascade(MODEL + options["cheap_model"], handlers, specs, options.get("params", {})):
        raise InvalidInput(option("cheap_model"), reason, code="no_effect")
    cheap = specs(MODEL + options["cheap_model"])
    learns = kind_of(cheap) is EMBEDDING_MODEL
    if cheap is not None and learns and (reason := why_no_classifier(cheap, has_labels="labels" in options)):
        raise InvalidInput(option("cheap_model"), reason, code="no_effect")
    recall = _recall_of_labels(options["recall"], list(options.get("labels", ()))) if "recall" in options else None
    layers = 0 if cheap is None or cheap.model is None else cheap.model.earlier_layers
    return {"expensive_handler": handlers[0], "recall": recall, "cheap_layers": layers}


def _recall_of_labels(shares: Mapping[str, float], labels: Sequence[str]) -> dict[str, float]:
    """Return the shares with each label spelled as in `labels`. Raises `InvalidInput`."""
    field = option("recall")
    by_label = dict[str, float]()
    if not labels:
        raise InvalidInput(field, "applies only with " + option("labels"), code="no_effect")
    for given, target in shares.items():
        if (label := find_label(given, labels)) is None:
            raise InvalidInput(field, f"{given!r:.80} is not one of the labels, which are {listed(labels)}")
        if label in by_label:
            raise InvalidInput(field, f"the label {label!r:.80} is given twice")
        by_label[label] = target
    return by_label


def why_no_classifier(cheap: HandlerSpec, *, has_labels: bool) -> str:
    """Return why no classifier can be learned from the vectors of an embedding model; empty if one can."""
    name = cheap.name.removeprefix(MODEL)
    if not has_labels:
        return f"{name} is an embedding model, from which only labels can be learned; give " + option("labels")
    return "" if cheap.fingerprints else f"the scheduler does not know the settings of {name}; declare the model there"


def _why_not_cheap(spec: HandlerSpec | None) -> str:
    """Return why a handler cannot be a cheap model; empty if no reason is known."""
    if spec is None or (model := spec.model) is None:
        return ""
    name = spec.name.removeprefix(MODEL)
    if "labels" in model.kind.refused_options:
        return f"must write texts or learn labels, and {name} is {model.kind.noun}"
    if model.kind.writes_text and "logprobs" in model.unsupported:
        return f"needs logprobs to judge its answers, and the API of {name} has none"
    return ""


def why_no_cascade(
    cheap: str, handlers: Sequence[str], specs: Callable[[str], HandlerSpec | None], params: Mapping[str, Any]
) -> str:
    """Return why the handler `cheap` cannot answer before the first of `handlers`; empty if no reason is known."""
    if not handlers[0].startswith(MODEL):
        return f"applies only to a model, and {handlers[0]} is not one"
    if cheap in handlers:
        return f"must differ from the batch's other models, and {cheap.removeprefix(MODEL)} is one of them"
    if (kind := kind_of(specs(handlers[0]))) is not None and not kind.writes_text:
        return f"compares the texts of two models, and {handlers[0].removeprefix(MODEL)} is {kind.noun}"
    if reason := _why_not_cheap(specs(cheap)):
        return reason
    if used := [name for name in ("logprobs", "top_logprobs", "tools") if params.get(name) not in (None, False)]:
        return f"compares only the texts of answers, so it cannot be combined with the parameter {used[0]}"
    return ""
