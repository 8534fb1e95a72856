"""Parse workflow definitions in JSON and locate their elements in the text."""

import json
import math
import re
from collections import Counter
from collections.abc import Container
from typing import Any, Final

import msgspec

from wsaios.definitions.workflow.finding import Finding, Findings, Path, TextSpan
from wsaios.definitions.workflow.formats.yaml_text import locate_yaml, read_yaml
from wsaios.kernel.codec.json_errors import fault_of
from wsaios.kernel.codec.json_nesting import is_too_deep
from wsaios.kernel.flaw import FlawKind

_NOT_YAML: Final = re.compile(r"\\u[dD][89a-fA-F]\w\w|[\t\x7f-\x9f\u2028\u2029\ufffe\uffff]")
"""Escaped surrogates, tabs, control characters and Unicode's line breaks."""
_CONSTANT_OR_STRING: Final = re.compile(r'(NaN|-?Infinity)|"(?:[^"\\]|\\.)*"')
# Likely causes of errors that come without a position: surrogate escapes and huge numbers.
_SUSPICIOUS: Final = re.compile(r"\\u[dD][89a-fA-F]|[eE]\+?\d{3}|\d{300}")


def read_json(text: str, findings: Findings) -> Any:
    """Parse JSON and add any problems to `findings`. Return None if the text cannot be parsed."""
    # Locating an element takes memory that grows with the square of its depth. No valid definition is near the limit.
    if is_too_deep(text):
        findings.append(Finding((), "limit", "invalid JSON: nested too deeply", offset=0))
        return None
    repeated: set[str] = set()

    def noticing(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
        made = dict(pairs)
        if len(made) != len(pairs):
            repeated.update(name for name, count in Counter(name for name, _ in pairs).items() if count > 1)
        return made

    try:
        value = json.loads(text, object_pairs_hook=noticing, parse_constant=_refuse, parse_float=_finite)
        # The standard library accepts unpaired surrogates; msgspec rejects them.
        if "\\u" in text:
            msgspec.json.decode(text)
    except (ValueError, RecursionError, msgspec.DecodeError) as decode_error:
        fault = fault_of(text, decode_error)
        reason = fault.reason if fault else str(decode_error)
        kind: FlawKind = "limit" if isinstance(decode_error, RecursionError) else "syntax"
        position = fault.position if fault and fault.position is not None else _estimate_offset(text, reason)
        findings.append(Finding((), kind, f"invalid JSON: {reason}", offset=position))
        return None
    if repeated:
        _report_duplicates(text, repeated, findings)
    return value


def locate_json(text: str, wanted: Container[Path]) -> dict[Path, tuple[TextSpan, TextSpan]]:
    """Return the spans of the key and the value at each wanted path. `text` must be valid JSON.

    YAML allows no key of over 1,024 characters, and no line break before a colon. Spans after those are missing.
    """
    return locate_yaml(_as_yaml(text), wanted)


def _report_duplicates(text: str, names: set[str], findings: Findings) -> None:
    """Add a finding for each repeated key, with its offset if the text is within the limits of YAML."""
    in_yaml = Findings()
    read_yaml(_as_yaml(text), in_yaml)
    located = [finding for finding in in_yaml if finding.kind == "duplicate-key" and finding.name in names]
    for finding in located:
        findings.append(finding)
    for name in names - {finding.name for finding in located}:
        findings.append(Finding((), "duplicate-key", f"duplicate key {name!r}", name))


def _as_yaml(text: str) -> str:
    """Return JSON with spaces in place of what libyaml rejects, so that all offsets stay the same."""
    return _NOT_YAML.sub(lambda match: " " * len(match[0]), text)


def _refuse(name: str) -> object:
    raise ValueError(f"{name} is not a JSON number; use null or omit the field")


def _finite(text: str) -> float:
    value = float(text)
    if math.isinf(value):
        raise ValueError(f"{text[:80]} is out of range for a number")
    return value


def _estimate_offset(text: str, reason: str) -> int:
    """Estimate the offset of an error that the decoder reported without a position."""
    name = reason.partition(" ")[0]
    if name not in {"NaN", "Infinity", "-Infinity"}:
        suspicious = _SUSPICIOUS.search(text)
        return suspicious.start() if suspicious else 0
    return next((match.start() for match in _CONSTANT_OR_STRING.finditer(text) if match[1] == name), 0)
