"""Read labels and fields from an answer that does not keep to its format, but has only one meaning."""

import re
from collections.abc import Mapping, Sequence
from typing import Any, Final

from wsaios.definitions.labels import find_label, find_labels
from wsaios.definitions.template import decoded

_BULLET: Final = "- "
_DESCRIBED: Final = (
    *("{}: {}", "**{}**: {}", "**{}:** {}", "{} - {}", "{} \u2013 {}", "{} \u2014 {}", "{} ({})"),
    *("{}\uff1a{}", "{}\uff1a {}", "**{}**\uff1a{}", "**{}\uff1a**{}", "**{}\uff1a** {}"),
)
"""How models write a label with its description. The first is how the prompt does."""
_STRING: Final = re.compile(r'"(?:[^"\\]|\\.)*+"?')
_ESCAPED_BREAKS: Final = str.maketrans({"\n": r"\n", "\r": r"\r"})
_MORE_JSON: Final = re.compile(r'[{}\[\]]|"\s*:')
_PLAIN_NUMBER: Final = re.compile(r"-?(0|[1-9]\d{0,17})(\.\d+)?", re.ASCII)
_MAY_BE_THOUSANDS: Final = re.compile(r"-?[1-9]\d{0,2}\.\d{3}")


def copied_forms(labels: Mapping[str, str]) -> dict[str, str]:
    """Return the label for each way to copy it from `label_instruction`: with or without bullet and description."""
    forms: dict[str, str] = {}
    for label, description in labels.items():
        described = [pattern.format(label, description) for pattern in _DESCRIBED] if description else []
        for form in (label, *described):
            forms |= dict.fromkeys((form, _BULLET + form), label)
    return forms | {label: label for label in labels}


def find_copied_label(text: str, labels: Mapping[str, str]) -> str | None:
    """Return the label if the whole answer is one of its `copied_forms`, and otherwise None."""
    forms = copied_forms(labels)
    form = find_label(text, list(forms)) or find_label(text.strip().removeprefix(_BULLET), list(forms))
    return None if form is None else forms[form]


def find_copied_labels(text: str, labels: Mapping[str, str]) -> list[str] | None:
    """Return the labels, in their own order, if the answer is a list of their `copied_forms`, and otherwise None."""
    forms = copied_forms(labels)
    items: Sequence[str | None] = find_labels(text, list(forms))
    if not forms.keys() >= set(items):
        # A description may contain what separates the items of a list.
        items = [find_label(line, list(forms)) for line in text.splitlines() if line.strip()]
    if not items or None in items:
        return None
    chosen = {forms[item] for item in filter(None, items)}
    return [label for label in labels if label in chosen]


def repaired_fields(text: str, types: Mapping[str, str]) -> dict[str, Any] | None:
    """Return the object in a complete answer with all fields, each in its type where that needs no guess.

    Return None unless the text has exactly one object, with some of the fields and no other key. The caller has to
    validate the result.
    """
    answer = _only_object(text)
    if not isinstance(answer, dict) or not answer or not answer.keys() <= types.keys():
        return None
    return {name: _as_type(answer.get(name), type_name) for name, type_name in types.items()}


def omits_fields(text: str, fields: Mapping[str, Any]) -> bool:
    """Return whether `repaired_fields` has added a null to the `fields` that were read from this answer."""
    answer = _only_object(text) if None in fields.values() else None
    return isinstance(answer, dict) and answer.keys() < fields.keys()


def _only_object(text: str) -> object:
    start = text.find("{")
    end = text.rfind("}") + 1
    # JSON around the object may hold another answer, or the fields that seem to be omitted.
    if not 0 <= start < end or _MORE_JSON.search(text[:start] + text[end:]):
        return None
    return decoded(_STRING.sub(lambda string: string[0].translate(_ESCAPED_BREAKS), text[start:end]))


def _as_type(value: object, type_name: str) -> object:
    if type_name == "text" and type(value) is int:
        return str(value)
    if type_name == "list" and isinstance(value, list):
        return [_as_type(item, "text") for item in value]
    if type_name in {"number", "integer"} and isinstance(value, str) and _is_clear_number(value):
        return decoded(value)
    return value


def _is_clear_number(text: str) -> bool:
    return bool(_PLAIN_NUMBER.fullmatch(text)) and not _MAY_BE_THOUSANDS.fullmatch(text)
