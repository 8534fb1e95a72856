"""Parse workflow definitions in the JSON-compatible subset of YAML, with limits on alias expansion.

Values follow the YAML 1.2 core schema, so ``yes``, ``on`` and dates are strings. The reader consumes libyaml's event
stream, so it never constructs an object that a definition must not contain.
"""

import math
import re
from collections.abc import Container
from typing import Any, Final

from wsaios.definitions.workflow.finding import Finding, Findings, Path, TextSpan
from wsaios.kernel.errors import MissingExtra

MAX_BYTES: Final = 16 << 20
MAX_VALUES: Final = 2_000_000
MAX_DEPTH: Final = 100
_TOO_DEEP: Final = f"nested more than {MAX_DEPTH} levels deep"
_CHARS_PER_VALUE: Final = 32
"""Each run of this many characters counts as one more value towards `MAX_VALUES`."""
_INTEGER: Final = re.compile(r"[-+]?[0-9]+|0o[0-7]+|0x[0-9a-fA-F]+")
_FLOAT: Final = re.compile(r"[-+]?(?:\.[0-9]+|[0-9]+(?:\.[0-9]*)?)(?:[eE][-+]?[0-9]+)?")
_NO_NUMBER: Final = re.compile(r"[-+]?\.(?:inf|Inf|INF)|\.(?:nan|NaN|NAN)")
_WORDS: Final[dict[str, bool | None]] = {
    **dict.fromkeys(("", "~", "null", "Null", "NULL")),
    **dict.fromkeys(("true", "True", "TRUE"), True),
    **dict.fromkeys(("false", "False", "FALSE"), False),
}
_PLAIN_FROM: Final = frozenset("+-.0123456789")
_TEXT_TAGS: Final = frozenset({None, "!", "tag:yaml.org,2002:str"})
_MAX_DIGITS: Final = 4_300

_TAB: Final = "a tab is used for indentation; use spaces"
_QUOTES: Final = "put the whole text in quotes"
_KEY_WITH_VALUE: Final = re.compile(r"""[ -]*(?:[\w.-]+|"[^"]*"|'[^']*'):[ \t]+\S""")
_CAUSE_BY_PROBLEM: Final = {
    "escape": "a backslash in double quotes starts an escape; double it, or use single quotes",
    "hexdecimal": "a backslash in double quotes starts an escape; double it, or use single quotes",
    "could not find expected ':'": "a key needs a colon and a space after it",
}


class _Refused(Exception):
    """Aborts parsing with a finding. It never propagates out of this module."""

    def __init__(self, finding: Finding) -> None:
        super().__init__(finding.message)
        self.finding = finding


def read_yaml(text: str, findings: Findings) -> Any:
    """Parse YAML and add any problems to `findings`. Return None if the text cannot be parsed."""
    if len(text) > MAX_BYTES:
        reason = f"the definition has {len(text):,} characters; the limit for YAML is {MAX_BYTES:,}, so use JSON"
        findings.append(Finding((), "limit", reason))
        return None
    reader = _Reader(text, findings)
    try:
        return reader.read()
    except _Refused as refused:
        findings.append(refused.finding)
    except reader.errors as error:
        finding = _syntax_finding(text, error)
        # The scanner reads ahead, so newer versions of libyaml reach their own, higher limit before we reach ours.
        if "maximum nesting depth" in finding.message:
            finding = Finding((), "limit", _TOO_DEEP, offset=finding.offset)
        findings.append(finding)
    return None


class _Open:
    """A mapping or list that has been opened but not yet closed. `key` is the key whose value comes next."""

    def __init__(self, into: Any, anchor: str | None, before: int) -> None:
        self.into = into
        self.anchor = anchor
        self.before = before
        self.is_mapping = isinstance(into, dict)
        self.key: str | None = None


class _Reader:
    """Builds values from parser events. An alias shares its anchor's object, but each use counts towards the limit."""

    def __init__(self, text: str, findings: Findings) -> None:
        yaml = _yaml()
        self.errors: tuple[type[Exception], ...] = (yaml.YAMLError, UnicodeEncodeError)
        self._text = text
        self._findings = findings
        self._loader = yaml.CSafeLoader
        self._open: list[_Open] = []
        self._anchors: dict[str, tuple[Any, int] | None] = {}
        self._count = 0
        self._value: Any = None
        self._documents = 0

    def read(self) -> Any:
        loader = self._loader(self._text)
        try:
            while (event := loader.get_event()) is not None:
                getattr(self, _HANDLED.get(type(event).__name__, "_nothing"))(event)
        finally:
            loader.dispose()
        return self._value

    def _nothing(self, event: Any) -> None:
        """Ignore an event that carries no content, such as the start or end of the stream."""

    def document(self, event: Any) -> None:
        self._documents += 1
        if self._documents > 1:
            self._refuse(event, "syntax", "a second document begins here; a file must contain only one definition")

    def scalar(self, event: Any) -> None:
        frame = self._open[-1] if self._open else None
        if event.tag not in _TEXT_TAGS:
            self._refuse(event, "syntax", f"the tag {event.tag!r} is not supported", event.tag)
        text = event.value
        value = self._resolved(text, event) if event.implicit[0] and event.tag is None else text
        if frame is not None and frame.is_mapping and frame.key is None:
            self._key(frame, value, event)
            return
        self._put(value, event.anchor, 1 + len(text) // _CHARS_PER_VALUE)

    def begin_mapping(self, event: Any) -> None:
        self._begin(event, {})

    def begin_list(self, event: Any) -> None:
        self._begin(event, [])

    def end(self, event: Any) -> None:
        del event
        frame = self._open.pop()
        size = self._count - frame.before + 1
        if frame.anchor:
            self._anchors[frame.anchor] = (frame.into, size)
        self._put(frame.into, None, 1)

    def alias(self, event: Any) -> None:
        frame = self._open[-1] if self._open else None
        if frame is not None and frame.is_mapping and frame.key is None:
            self._refuse(event, "type", "a key must be a string, not an alias", event.anchor)
        known = self._anchors.get(event.anchor)
        if known is None:
            what = "contains itself" if event.anchor in self._anchors else "is not defined"
            self._refuse(event, "syntax", f"the anchor {event.anchor!r} {what}", event.anchor)
            return
        value, size = known
        if self._depth(value) + len(self._open) > MAX_DEPTH:
            self._refuse(event, "limit", _TOO_DEEP, event.anchor)
        self._put(value, None, size, event)

    def _begin(self, event: Any, into: Any) -> None:
        frame = self._open[-1] if self._open else None
        if event.tag not in {None, "!"}:
            self._refuse(event, "syntax", f"the tag {event.tag!r} is not supported", event.tag)
        if frame is not None and frame.is_mapping and frame.key is None:
            self._refuse(event, "type", "a key must be a string, not a list or a mapping")
        if len(self._open) >= MAX_DEPTH:
            self._refuse(event, "limit", _TOO_DEEP)
        if event.anchor:
            self._anchors[event.anchor] = None
        self._open.append(_Open(into, event.anchor, self._count))

    def _key(self, frame: _Open, value: Any, event: Any) -> None:
        offset = event.start_mark.index
        if not isinstance(value, str):
            message = f"a key must be a string, but {event.value!r} is not; put it in quotes"
            self._findings.append(Finding((), "type", message, str(event.value), offset=offset))
            value = str(event.value)
        if value in frame.into:
            message = f"duplicate key {value!r}"
            self._findings.append(Finding((), "duplicate-key", message, value, offset=offset))
        if event.anchor:
            self._anchors[event.anchor] = (value, 1 + len(value) // _CHARS_PER_VALUE)
        self._count += len(value) // _CHARS_PER_VALUE
        frame.key = value

    def _put(self, value: Any, anchor: str | None, size: int, event: Any = None) -> None:
        self._count += size
        if self._count > MAX_VALUES:
            counting = f"{_CHARS_PER_VALUE} characters count as one value"
            message = f"more than {MAX_VALUES:,} values with aliases expanded ({counting})"
            raise _Refused(Finding((), "limit", message, offset=event.start_mark.index if event else 0))
        if anchor:
            self._anchors[anchor] = (value, size)
        if not self._open:
            self._value = value
            return
        frame = self._open[-1]
        if frame.is_mapping:
            frame.into[frame.key] = value
            frame.key = None
        else:
            frame.into.append(value)

    def _resolved(self, text: str, event: Any) -> Any:
        if text in _WORDS:
            return _WORDS[text]
        if text[0] not in _PLAIN_FROM:
            return text
        if _INTEGER.fullmatch(text):
            if len(text) > _MAX_DIGITS:
                self._refuse(event, "limit", f"a number with {len(text):,} digits is too long")
            return int(text, 0) if text[:2] in {"0o", "0x"} else int(text)
        if _NO_NUMBER.fullmatch(text) or (_FLOAT.fullmatch(text) and math.isinf(float(text))):
            self._refuse(event, "type", f"{text[:80]} cannot be represented as a JSON number", text[:80])
        return float(text) if _FLOAT.fullmatch(text) else text

    def _depth(self, value: Any) -> int:
        """Return the nesting depth of a value that was already parsed, and so is within the limit."""
        depth = 0
        level = [value]
        while level := [node for node in level if isinstance(node, dict | list)]:
            depth += 1
            seen: dict[int, Any] = {}
            for container in level:
                for item in container.values() if isinstance(container, dict) else container:
                    seen[id(item)] = item
            level = list(seen.values())
        return depth

    def _refuse(self, event: Any, kind: Any, message: str, name: str = "") -> None:
        raise _Refused(Finding((), kind, message, name, offset=event.start_mark.index))


_HANDLED: Final = {
    "DocumentStartEvent": "document",
    "ScalarEvent": "scalar",
    "MappingStartEvent": "begin_mapping",
    "SequenceStartEvent": "begin_list",
    "MappingEndEvent": "end",
    "SequenceEndEvent": "end",
    "AliasEvent": "alias",
}


def locate_yaml(text: str, wanted: Container[Path]) -> dict[Path, tuple[TextSpan, TextSpan]]:
    """Return the spans of the key and the value at each wanted path, as far as `text` is valid YAML."""
    spans: dict[Path, tuple[TextSpan, TextSpan]] = {}
    frames: list[list[Any]] = []
    here: Path = ()
    key = TextSpan(0, 0)
    yaml = _yaml()
    loader = yaml.CSafeLoader(text)
    try:
        while (event := loader.get_event()) is not None:
            kind = _HANDLED.get(type(event).__name__, "")
            span = TextSpan(event.start_mark.index, event.end_mark.index)
            frame = frames[-1] if frames else None
            if kind == "scalar" and frame is not None and frame[0] == "begin_mapping" and not frame[4]:
                here = (*frame[1], event.value)
                key = span
                frame[4] = True
            elif kind in {"begin_mapping", "begin_list"}:
                frames.append([kind, here, key, span.start, False, 0])
                here = (*here, 0) if kind == "begin_list" else here
            elif kind in {"scalar", "alias", "end"}:
                if kind == "end":
                    _, here, key, start, _, _ = frames.pop()
                    span = TextSpan(start, span.end)
                if here in wanted:
                    spans[here] = (key, span)
                if frames:
                    frame = frames[-1]
                    frame[4] = False
                    frame[5] += 1
                    here = frame[1] if frame[0] == "begin_mapping" else (*frame[1], frame[5])
    except yaml.YAMLError:
        pass
    finally:
        loader.dispose()
    return spans


def _yaml() -> Any:
    try:
        import yaml  # noqa: PLC0415  # slow to import
    except ImportError as error:
        raise MissingExtra("PyYAML, which reads definitions,", "workflows") from error
    if not hasattr(yaml, "CSafeLoader"):
        raise MissingExtra(
            "PyYAML with libyaml", "workflows", "pip install --force-reinstall --only-binary :all: PyYAML"
        )
    return yaml


def _syntax_finding(text: str, error: Exception) -> Finding:
    """Return the finding for an error that the parser raised for `text`.

    The finding explains the error by its usual cause, which the parser's message does not name.
    """
    mark = getattr(error, "problem_mark", None) or getattr(error, "context_mark", None)
    parts = [getattr(error, "context", None), getattr(error, "problem", None) or getattr(error, "reason", None)]
    reason = ", ".join(str(part) for part in parts if part) or "the text cannot be parsed"
    offset = mark.index if mark is not None else getattr(error, "position", 0)
    cause = _syntax_cause(reason, text[text.rfind("\n", 0, offset) + 1 : offset], text[offset : offset + 1])
    message = f"invalid YAML: {cause} ({reason})" if cause else f"invalid YAML: {reason}"
    return Finding((), "syntax", message, offset=offset)


def _syntax_cause(reason: str, before: str, here: str) -> str:
    """Return the cause, given the line up to the error and the character there; empty if it is not known."""
    if "tab character" in reason or here == "\t":
        return _TAB
    if "mapping values are not allowed" in reason:
        if _KEY_WITH_VALUE.match(before):
            return f"a text that contains ': ' or ends with a colon needs quotes; {_QUOTES}"
        return "this key is indented too far, the key above lacks its colon, or a text with ': ' needs quotes"
    if "cannot start any token" in reason:
        return f"a text that starts with {here!r} needs quotes"
    return _other_syntax_cause(reason, before)


def _other_syntax_cause(reason: str, before: str) -> str:
    if "flow" in reason and before.endswith("$"):
        return f"inside {{ }} or [ ], a text that contains ${{ … }} needs quotes; {_QUOTES}"
    if "block" in reason and "did not find expected" in reason:
        if before.strip():
            return f"a text that starts with a quote or a bracket and continues after it needs quotes; {_QUOTES}"
        return "the indentation of this line matches no line above it"
    if "quoted scalar" in reason and "end of stream" in reason:
        return "a quote is not closed"
    return next((cause for problem, cause in _CAUSE_BY_PROBLEM.items() if problem in reason), "")
