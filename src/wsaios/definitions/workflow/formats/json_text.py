"""Parse workflow definitions in JSON and locate their elements in the text."""

import json
import math
import re
from collections.abc import Container
from typing import Any, Final

import msgspec

from wsaios.definitions.workflow.finding import Finding, Findings, Path, TextSpan
from wsaios.kernel.codec.json_errors import fault_of
from wsaios.kernel.codec.json_nesting import is_too_deep
from wsaios.kernel.flaw import FlawKind

_TOKEN: Final = re.compile(r'[ \t\r\n]*(?:("(?:[^"\\]|\\.)*")|([{}\[\],:])|([^ \t\r\n{}\[\],:"]+))')
# Likely causes of errors that come without a position: surrogate escapes and huge numbers.
_SUSPICIOUS: Final = re.compile(r"\\u[dD][89a-fA-F]|[eE]\+?\d{3}|\d{300}")


def read_json(text: str, findings: Findings) -> Any:
    """Parse JSON and add any problems to `findings`. Return None if the text cannot be parsed."""
    # Locating an element takes memory that grows with the square of its depth. No valid definition is near the limit.
    if is_too_deep(text):
        findings.append(Finding((), "limit", "invalid JSON: nested too deeply", offset=0))
        return None
    repeated = False

    def noticing(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
        nonlocal repeated
        made = dict(pairs)
        repeated = repeated or len(made) != len(pairs)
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
        locate_json(text, (), findings)
    return value


def locate_json(
    text: str, wanted: Container[Path], findings: Findings | None = None
) -> dict[Path, tuple[TextSpan, TextSpan]]:
    """Return the spans of the key and the value at each wanted path, and add duplicate keys to `findings`."""
    locator = _Locator(wanted, findings)
    for token in _TOKEN.finditer(text):
        string, sign, _ = token.groups()
        span = TextSpan(token.start(token.lastindex or 0), token.end())
        if sign in {"{", "["}:
            locator.open(span, is_object=sign == "{")
        elif sign in {"}", "]"} and locator.is_nested:
            locator.close(span)
        elif sign == "," and locator.is_nested:
            locator.next_member(span)
        elif string and locator.expects_key:
            locator.read_key(str(json.loads(string)), span)
        elif sign != ":":
            locator.read_value(span)
    return locator.spans


class _Locator:
    """Follows the tokens of a JSON text, and records where the values at the wanted paths are."""

    def __init__(self, wanted: Container[Path], findings: Findings | None) -> None:
        self.spans: dict[Path, tuple[TextSpan, TextSpan]] = {}
        self._wanted = wanted
        self._findings = findings
        self._frames: list[_Frame] = []
        # The path and the key of the value that comes next.
        self._path: Path = ()
        self._key = TextSpan(0, 0)

    @property
    def is_nested(self) -> bool:
        return bool(self._frames)

    @property
    def expects_key(self) -> bool:
        return self.is_nested and self._frames[-1].is_object and not self._frames[-1].named

    def open(self, bracket: TextSpan, *, is_object: bool) -> None:
        self._frames.append(_Frame(self._path, self._key, bracket, is_object=is_object))
        if not is_object:
            self._path = (*self._path, 0)

    def close(self, bracket: TextSpan) -> None:
        frame = self._frames.pop()
        self._path = frame.path
        self._key = frame.key
        self.read_value(TextSpan(frame.value.start, bracket.end))

    def next_member(self, comma: TextSpan) -> None:
        frame = self._frames[-1]
        frame.named = False
        self._path = frame.path if frame.is_object else (*frame.path, frame.next_index())
        # An element of an array has no key, so the comma before it stands in for one.
        self._key = comma

    def read_key(self, name: str, span: TextSpan) -> None:
        frame = self._frames[-1]
        self._path = (*frame.path, name)
        self._key = span
        if frame.repeats(name) and self._findings is not None:
            self._findings.append(Finding((), "duplicate-key", f"duplicate key {name!r}", name, offset=span.start))

    def read_value(self, span: TextSpan) -> None:
        if self._path in self._wanted:
            self.spans[self._path] = (self._key, span)


class _Frame:
    """An object or array that has been opened but not yet closed."""

    def __init__(self, path: Path, key: TextSpan, value: TextSpan, *, is_object: bool) -> None:
        self.path = path
        self.key = key
        self.value = value
        self.is_object = is_object
        self.named = False
        self._names: set[str] = set()
        self._index = 0

    def next_index(self) -> int:
        self._index += 1
        return self._index

    def repeats(self, name: str) -> bool:
        self.named = True
        known = name in self._names
        self._names.add(name)
        return known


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
    token = next((match for match in _TOKEN.finditer(text) if match[3] == name), None)
    return token.start(3) if token else 0
