"""A fixed set of labels: validate it, tell it to a model, and recognize them in an answer.

Labels reach a model's handler as a JSON Schema with the extra keyword `LABELS`, so they go wherever a schema goes.
"""

import re
import unicodedata
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from enum import Enum
from functools import lru_cache
from numbers import Integral
from typing import Any, Final, Literal, get_args, get_origin

import msgspec

from wsaios.definitions.template import decoded
from wsaios.kernel.batches.batch_definition import LABELS, label_schema
from wsaios.kernel.codec.text import storable
from wsaios.kernel.errors import InvalidInput

LABEL_KEY: Final = "label"
"""The key of the object in which a server is asked to return the label."""
LABELS_KEY: Final = "labels"
"""The same for a list of labels."""
_MIN_LABELS: Final = 2
_MAX_BYTES: Final = 1 << 18
_JSON_BYTES: Final = len('"":"",')
"""What each label adds to its own text and its description, in JSON."""
_TOO_LARGE: Final = f"the labels and their descriptions may have at most {_MAX_BYTES >> 10} KiB"
_QUOTES: Final = " \"'`\u2018\u2019\u201a\u201c\u201d\u201e\u00ab\u00bb\u300c\u300d"
_FULL_STOPS: Final = ".\u3002\uff0e"
_CONTROL: Final = re.compile(r"[\x00-\x1f\x7f]")
_FENCED: Final = re.compile(r"```\w*\n(.*)```", re.DOTALL)
_BOLD: Final = re.compile(r"\*\*([^*]+)\*\*[.\u3002]?")
_SEPARATORS: Final = tuple(map(re.compile, (r"[;\uff1b\n]", r"[,\uff0c\u3001|]|(?<=') (?=')", r"/|\s(?:and|&|\+)\s")))
"""What people put between labels. A later one applies only to a part that is no label, as a label may contain it."""
_CHINESE_COMMAS: Final = re.compile(r"[\uff0c\u3001]")
ONLY_ONE_LABEL: Final = (
    "chooses exactly one label; use a language model, or one run for each label with examples that say yes or no"
)
"""Why an embedding model refuses `multi_label`, and what works instead."""
NO_LABELS: Final = frozenset({"none", "(none)", "-", "\u65e0"})


def check_labels(field: str, value: object) -> dict[str, str]:
    """Return the description of each label, in order. It is empty for a label that has none.

    Raises:
        InvalidInput: the value is too large or no set of labels, or an answer could not tell two of them apart.
    """
    labels: dict[str, str] = {}
    seen: dict[str, str] = {}
    for given, explanation in _pairs(field, value):
        if not isinstance(given, str | Integral) or not isinstance(explanation, str | None):
            invalid = explanation if isinstance(given, str) else given
            raise InvalidInput(field, f"each label and description must be text, not {invalid!r:.80}")
        label = str(given).strip()
        description = " ".join((explanation or "").split())
        if (
            len(label.splitlines()) != 1
            or _CONTROL.search(label)
            or storable(label + description) != label + description
        ):
            raise InvalidInput(field, f"each label must be one line of valid text, not {given!r:.80}")
        if (key := folded_label(label)) in seen:
            reason = "is given twice" if seen[key] == label else f"cannot be told from {seen[key]!r:.80} in an answer"
            raise InvalidInput(field, f"the label {label!r:.80} {reason}")
        labels[label] = description
        seen[key] = label
    if len(labels) < _MIN_LABELS:
        raise InvalidInput(field, f"needs at least two labels to choose from, but has {list(labels)!r:.80}")
    if len(msgspec.json.encode(labels)) > _MAX_BYTES:
        raise InvalidInput(field, _TOO_LARGE)
    return labels


def split_labels(text: str) -> list[str]:
    """Split a list at its commas. Only a list without any is split at Chinese ones, which a label may contain."""
    return text.split(",") if "," in text else _CHINESE_COMMAS.split(text)


def within_size(field: str, pairs: Iterable[tuple[object, object]]) -> list[tuple[object, object]]:
    """Return labels with their descriptions. Raise `InvalidInput` as soon as they are too many or too long."""
    accepted = []
    size = 0
    for pair in pairs:
        size += _JSON_BYTES + sum(len(part.strip()) for part in pair if isinstance(part, str))
        if size > _MAX_BYTES:
            raise InvalidInput(field, _TOO_LARGE)
        accepted.append(pair)
    return accepted


def _pairs(field: str, value: Any) -> Iterable[tuple[object, object]]:
    value = getattr(value, "__value__", value)  # an alias from a `type` statement
    if get_origin(value) is Literal:
        value = get_args(value)
    elif isinstance(value, set | frozenset):
        within_size(field, ((label, None) for label in value))
        value = sorted(value, key=str)  # its order differs between runs, which would change the prompt
    if isinstance(value, Mapping):
        return within_size(field, ((spelling_of(label), description) for label, description in value.items()))
    if isinstance(value, str | bytes) or not isinstance(value, Iterable):
        raise InvalidInput(field, f"must be a list, a dict of descriptions, a Literal or an Enum, not {value!r:.80}")
    return within_size(field, ((spelling_of(label), None) for label in value))


def spelling_of(label: object) -> object:
    """Return the text that stands for a member of an `Enum`, and any other label as it is."""
    if isinstance(label, Enum):
        return label.value if isinstance(label.value, str) else label.name
    return label


def labels_in(schema: object) -> dict[str, str] | None:
    """Return the labels and their descriptions if the schema stands for labels, and otherwise None."""
    labels = schema.get(LABELS) if isinstance(schema, dict) else None
    is_valid = labels and isinstance(labels, dict) and schema == label_schema(labels, several=is_multi_label(schema))
    return labels if is_valid else None


def is_multi_label(schema: object) -> bool:
    """Return whether a schema that stands for labels asks for a list of them."""
    return isinstance(schema, dict) and LABELS in schema and schema.get("type") == "array"


def label_instruction(labels: Mapping[str, str], *, several: bool = False) -> str:
    """Return the text that asks for a label. It is part of each request, so rewording it makes users pay again."""
    lines = (f"- {label}: {description}" if description else f"- {label}" for label, description in labels.items())
    wanted = (
        "a JSON list of all of these labels that apply, or [] if none does"
        if several
        else "exactly one of these labels"
    )
    return "\n".join((f"Reply with {wanted}, and nothing else:", *lines))


def find_labels(text: str, labels: Sequence[str]) -> list[str]:
    """Return the items of a list, each once: the labels in their own order, and then the items that are no labels.

    The list may be JSON, an object with only `LABELS_KEY`, or text such as ``a; b``, ``a, b`` or ``none``.
    """
    text = text.strip()
    if fenced := _FENCED.fullmatch(text):
        text = fenced[1].strip()
    value = decoded(text)
    if isinstance(value, dict) and value.keys() == {LABELS_KEY}:
        value = value[LABELS_KEY]
    if isinstance(value, list):
        chosen = {find_label(str(element), labels) or str(element) for element in value}
    elif (label := find_label(text, labels)) is not None:
        chosen = {label}
    elif folded_label(text) in NO_LABELS:
        chosen = set()
    else:
        chosen = set(_items(text[1:-1] if text[:1] + text[-1:] in {"[]", "{}"} else text, labels, _SEPARATORS)) or {
            text
        }
    return [label for label in labels if label in chosen] + sorted(chosen.difference(labels))


def _items(text: str, labels: Sequence[str], separators: Sequence[re.Pattern[str]]) -> Iterator[str]:
    for part in filter(None, map(str.strip, separators[0].split(text))):
        label = find_label(part, labels) or find_label(part.removeprefix("- ").removeprefix("and "), labels)
        yield from _items(part, labels, separators[1:]) if label is None and separators[1:] else [label or part]


def find_label(text: str, labels: Sequence[str]) -> str | None:
    """Return the label that is the whole answer, apart from case, spaces, quotes and a full stop; None if none is.

    The answer may also be in Markdown's bold type, a JSON string, or an object with only `LABEL_KEY`.
    """
    text = text.strip()
    if fenced := _FENCED.fullmatch(text):
        text = fenced[1]
    elif (bold := _BOLD.fullmatch(text)) and folded_label(text) not in _by_folded_form(tuple(labels)):
        text = bold[1]
    with suppress(msgspec.MsgspecError, ValueError, RecursionError):
        value = msgspec.json.decode(text)
        if isinstance(value, dict) and value.keys() == {LABEL_KEY}:
            value = value[LABEL_KEY]
            # A number keeps its own digits, because 1.1 and 1.10 may be two labels.
            text = bytes(msgspec.json.decode(text, type=dict[str, msgspec.Raw])[LABEL_KEY]).decode()
        if isinstance(value, str) and text not in labels:
            text = value
    return text if text in labels else _by_folded_form(tuple(labels)).get(folded_label(text))


@lru_cache(maxsize=64)
def _by_folded_form(labels: tuple[str, ...]) -> dict[str, str | None]:
    """Return each label by its folded form. A form that two values of a schema's ``enum`` share gives None."""
    by_form: dict[str, str | None] = {}
    for label in labels:
        by_form[folded_label(label)] = None if folded_label(label) in by_form else label
    return by_form


def folded_label(text: str) -> str:
    """Return the form that all spellings of a label share, whatever their case, spaces, quotes and full stop."""
    plain = " ".join(unicodedata.normalize("NFC", text).casefold().split())
    return plain.lstrip(_QUOTES).rstrip(_QUOTES + _FULL_STOPS) or plain
