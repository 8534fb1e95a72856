"""Refuse what a decision model cannot do. It only chooses one of the given labels for a text."""

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

from wsaios.definitions.labels import is_multi_label, labels_in
from wsaios.definitions.model_inputs import model_input
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.message import option
from wsaios.kernel.models.model_kinds import LANGUAGE_MODEL
from wsaios.kernel.ports.model import ModelInput
from wsaios.kernel.tasks.task import MODEL, HandlerSpec

_PARAMS: Final = ("logprobs", "top_logprobs")
"""The parameters that ask for the probabilities, which come with every answer."""


def max_labels_of(spec: HandlerSpec | None) -> int:
    """Return the most labels that a decision model takes; 0 unless the handler is known to be one."""
    return 0 if spec is None or spec.model is None else spec.model.max_labels


def refusal(field: str, model: str, reason: str) -> InvalidInput:
    """Return the error for something that a decision model cannot do. `model` may be the name of its handler."""
    return InvalidInput(field, f"{model.removeprefix(MODEL)} is a decision model, which {reason}", code="no_effect")


def check_decision_options(
    options: Mapping[str, Any], handlers: Sequence[str], specs: Callable[[str], HandlerSpec | None]
) -> None:
    """Raise `InvalidInput` if a batch's validated `options` do not suit a decision model among its models."""
    for name in handlers[1:]:
        if max_labels_of(specs(name)):
            raise refusal(option("then"), name, "needs labels, and a later stage has none")
    cheap = [MODEL + options["cheap_model"]] if "cheap_model" in options else []
    for name in (handlers[0], *cheap):
        if not (most := max_labels_of(specs(name))):
            continue
        if "schema" in options:
            raise refusal(
                option("fields" if "fields" in options else "schema"), name, "takes no schema; give " + option("labels")
            )
        if "examples" in options:
            raise refusal(option("examples"), name, "takes no examples; describe the labels instead")
        if options.get("multi_label"):
            raise refusal(option("multi_label"), name, "chooses exactly one label")
        _check_labels(option("labels"), name, options.get("labels"), most)
        hint = f"; put it into the params of {handlers[0].removeprefix(MODEL)} in wsaios.toml" if name in cheap else ""
        check_decision_params(option("params"), name, options.get("params", {}), hint)


def check_decision_params(field: str, model: str, params: Mapping[str, Any], hint: str = "") -> None:
    """Raise `InvalidInput` for a parameter that the protocol lacks. A null counts as absent."""
    for name, value in params.items():
        if value is not None and name not in _PARAMS:
            raise refusal(field, model, f"has no parameter {name!r:.80}{hint}")
    if type(top := params.get("top_logprobs") or 0) is not int or top < 0:
        raise InvalidInput(field, f"top_logprobs must be a number of labels, not {top!r:.80}")


def check_decision_row(arguments: Mapping[str, Any], max_labels: Mapping[str, int]) -> None:
    """Raise `InvalidInput` unless a row's arguments suit each decision model in `max_labels`, which is by name."""
    for model, most in max_labels.items():
        check_decision_input(model, model_input(arguments, LANGUAGE_MODEL, system=None, params={}), most)


def check_decision_input(model: str, given: ModelInput, max_labels: int) -> None:
    """Raise `InvalidInput` unless an input asks for one label for a text."""
    if given.request is not None:
        raise refusal("model", model, "answers no requests of OpenAI's API; use it in a batch with labels")
    _check_labels("labels", model, None if is_multi_label(given.schema) else labels_in(given.schema), max_labels)
    check_decision_params("params", model, given.params)
    for message in given.messages:
        content = message.get("content")
        parts = content if isinstance(content, list) else ()
        if message.get("tool_calls") or not all(isinstance(part, dict) and "text" in part for part in parts):
            raise refusal("messages", model, "reads only text")


def _check_labels(field: str, model: str, labels: Mapping[str, str] | None, most: int) -> None:
    if not labels:
        raise refusal(field, model, "doesn't write text, so it needs labels to choose from")
    if len(labels) > most:
        raise refusal(field, model, f"takes at most {most} labels, not {len(labels):,}")
