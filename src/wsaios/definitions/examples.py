"""Prompts with their right labels, from which a model learns: validate them, and tell them to a language model."""

import re
from collections.abc import Mapping, Sequence
from functools import lru_cache
from typing import Any, Final

import msgspec

from wsaios.definitions.labels import check_labels
from wsaios.kernel.batches.batch_definition import EXAMPLES
from wsaios.kernel.codec.json_text import as_text
from wsaios.kernel.codec.text import listed, storable
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.message import option
from wsaios.kernel.tasks.task import ModelSpec

Example = tuple[str, str | list[str]]
"""A prompt and its label or, with `multi_label`, its list of labels."""
MAX_EXAMPLES: Final = 20_000
MAX_EXAMPLES_BYTES: Final = 2 << 20
_NAMED_CONTRADICTIONS: Final = 20
_MAX_BYTES_IN_PROMPT: Final = 128 << 10
_FORMULA_ESCAPE: Final = re.compile(r"(?<!')'+(?=[-=+@\t\r])")


def prompt_key(prompt: str) -> str:
    """Return the form in which a prompt is looked up among examples.

    Saving a table may change its white space, and results in CSV have an apostrophe before a text such as ``@name``.
    """
    return " ".join(_FORMULA_ESCAPE.sub("", prompt).split())


def check_examples(field: str, value: object) -> list[Example]:
    """Return the examples sorted by prompt, each once.

    Raises:
        InvalidInput: they are no pairs of texts, are too many or too long, or give one prompt two labels.
    """
    try:
        pairs = msgspec.convert(value, list[Example])
    except (msgspec.ValidationError, ValueError) as error:
        raise InvalidInput(field, f"must be a list of pairs of a prompt and its label: {error}") from None
    examples: dict[str, Example] = {}
    contradictions = []
    for prompt, label in sorted(pairs, key=lambda pair: pair[0]):
        if any(storable(text) != text for text in (prompt, *_as_list(label))):
            raise InvalidInput(field, f"the example {prompt!a:.80} is not valid text")
        _, first_label = examples.setdefault(prompt_key(prompt), (prompt, label))
        if first_label != label:
            contradictions.append(f"{prompt!r:.80} has both the labels {first_label!r:.80} and {label!r:.80}")
    if contradictions:
        first, *others = dict.fromkeys(contradictions)
        raise InvalidInput(field, first + further_contradictions(others))
    if not 0 < len(examples) <= MAX_EXAMPLES:
        raise InvalidInput(field, f"needs 1 to {MAX_EXAMPLES:,} examples, but has {len(examples):,}")
    distinct = list(examples.values())
    _check_size(distinct, MAX_EXAMPLES_BYTES, "the limit is")
    return distinct


def further_contradictions(others: Sequence[str]) -> str:
    """Return the end of an error about contradicting examples, which has a line for each after the first."""
    if not others:
        return ""
    lines = list(others[: _NAMED_CONTRADICTIONS - 1])
    if unnamed := len(others) - len(lines):
        lines.append(f"and {unnamed:,} more")
    return "\n  ".join(["; other examples contradict each other too:", *lines])


def labels_for_examples(options: Mapping[str, Any]) -> dict[str, str]:
    """Return the labels among validated `options` that have examples, or else the examples' own labels, sorted.

    Raises:
        InvalidInput: the examples do not suit the labels or another option.
    """
    field = option("examples")
    for name in ("fields", "schema"):
        if name in options:
            raise InvalidInput(
                field, "they show labels, so they cannot be combined with " + option(name), code="conflict"
            )
    several = bool(options.get("multi_label"))
    if any(isinstance(label, list) != several for _, label in options["examples"]):
        raise InvalidInput(field, "each needs one label, or with " + option("multi_label", value=True) + " a list")
    used = _used_labels(options["examples"])
    labels: dict[str, str] = options.get("labels") or check_labels(field, sorted(used))
    if unknown := sorted(used - labels.keys()):
        raise InvalidInput(field, f"they have {listed(unknown)}, but the labels are {listed(labels)}")
    return labels


def check_examples_for(model: ModelSpec, examples: Sequence[Example], labels: Mapping[str, str]) -> None:
    """Raise `InvalidInput` unless this kind of model can use the examples."""
    if model.kind.writes_text:
        _check_size(examples, _MAX_BYTES_IN_PROMPT, "a language model reads them before every row, so its limit is")
    elif lacking := sorted(labels.keys() - _used_labels(examples)):
        reason = f"there is no example of {listed(lacking)}, and an embedding model would rarely choose such a label"
        raise InvalidInput(option("examples"), f"{reason}; add examples of it, or remove it from the labels")


def encode_examples(examples: Sequence[Example]) -> str:
    """Return validated examples in the form of `BatchDefinition.examples`."""
    return msgspec.json.encode(examples).decode()


def decode_examples(encoded: str) -> list[Example]:
    """Return the pairs in `BatchDefinition.examples`. Raises `InvalidInput` for any other text."""
    try:
        return msgspec.json.decode(encoded, type=list[Example])
    except msgspec.MsgspecError:
        raise InvalidInput(EXAMPLES, "this name is reserved; pass `examples` to the batch instead") from None


def with_examples(arguments: Mapping[str, Any], encoded: str | None) -> Mapping[str, Any]:
    """Return a row's arguments with its batch's examples in place of their digest."""
    return arguments if encoded is None else {**arguments, EXAMPLES: encoded}


@lru_cache(maxsize=8)
def examples_instruction(encoded: str) -> str:
    """Return the text that shows the examples to a language model. As JSON, no prompt can pass for another example."""
    parts = ["Here are examples of messages, each with the right reply."]
    for prompt, label in decode_examples(encoded):
        parts.append(f"Message: {msgspec.json.encode(prompt).decode()}\nReply: {as_text(label)}")
    return "\n\n".join(parts)


def _check_size(examples: Sequence[Example], max_bytes: int, rule: str) -> None:
    size_bytes = len(msgspec.json.encode(examples))
    if size_bytes > max_bytes:
        reason = f"their prompts and labels have {size_bytes / 1024:,.1f} KiB, and {rule} {max_bytes >> 10:,} KiB"
        raise InvalidInput(option("examples"), f"{reason}; use fewer or shorter ones")


def _used_labels(examples: Sequence[Example]) -> set[str]:
    return {name for _, label in examples for name in _as_list(label)}


def _as_list(label: str | list[str]) -> list[str]:
    return label if isinstance(label, list) else [label]
