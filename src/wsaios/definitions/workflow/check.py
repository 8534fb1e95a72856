"""Turn the text of a workflow definition into a plan, or report all of its flaws."""

from bisect import bisect_right
from collections.abc import Collection, Iterable, Mapping
from typing import Any, Final, Literal

import msgspec

from wsaios.definitions.workflow.callees import Find, check_callees
from wsaios.definitions.workflow.definition import Definition, canonical, version_of
from wsaios.definitions.workflow.finding import Finding, Findings, Path, TextSpan
from wsaios.definitions.workflow.formats.json_text import locate_json, read_json
from wsaios.definitions.workflow.formats.yaml_text import locate_yaml, read_yaml
from wsaios.definitions.workflow.pause import gc_paused
from wsaios.definitions.workflow.plan import WorkflowPlan
from wsaios.definitions.workflow.rules import check_rules
from wsaios.definitions.workflow.shape import TooDeep, check_shape
from wsaios.kernel.codec.encodings import encoding_fault, encoding_of
from wsaios.kernel.errors import InputError, InvalidDefinition
from wsaios.kernel.expression import Expressions
from wsaios.kernel.flaw import Flaw

Format = Literal["json", "yaml"]
MAX_BYTES: Final = 128 << 20
_FORMATS: Final[dict[str, Format]] = {"json": "json", "yaml": "yaml", "yml": "yaml"}

# Substitutes for invalid fields, so that expressions that rely on them are not reported too.
_SUBSTITUTES: Final[dict[str, Any]] = {"foreach": "[]", "wait_for": {"event": "unknown"}}
_STEP_PATH_LENGTH: Final = 2


def format_of(filename: str) -> Format:
    """Return the definition format that the file extension indicates.

    Raises:
        InputError: the extension is not supported.
    """
    file_format = _FORMATS.get(filename.rpartition(".")[2].lower())
    if file_format is None:
        raise InputError(filename, "", "unknown file format; the name must end in .yaml, .yml or .json")
    return file_format


def check_text(
    data: bytes,
    *,
    source: str,
    form: Format,
    language: Expressions,
    handlers: Collection[str] | None = None,
    find: Find | None = None,
) -> WorkflowPlan:
    """Parse and validate a definition, and return its plan.

    Args:
        data: the definition in UTF-8 or UTF-16.
        source: its name in errors.
        form: its format.
        language: the expression compiler.
        handlers: the registered handler names, or None to accept any. MODULE:FUNCTION is always accepted.
        find: if given, looks up each handler to check it against the arguments of its steps.

    Raises:
        InvalidDefinition: the definition has flaws. The error lists each with its line and column.
        MissingExtra: a required library is not installed.
    """
    findings = Findings()
    text = _decoded(data, findings)
    with gc_paused(len(data)):
        read = read_json if form == "json" else read_yaml
        value = None if findings else read(text, findings)
        plan = None if value is None and findings else check_value(value, findings, language, handlers, find)
        if plan is None or findings:
            raise InvalidDefinition(source, _flaws(text, source, form, findings))
    return plan


def check_value(
    value: Any,
    findings: Findings,
    language: Expressions,
    handlers: Collection[str] | None = None,
    find: Find | None = None,
) -> WorkflowPlan | None:
    """Validate a decoded definition and return its plan, or None if there are any findings."""
    try:
        has_shape = check_shape(value, findings)
    except TooDeep:
        findings.append(Finding((), "limit", "a field is invalid, and nested too deeply to say more"))
        return None
    if not has_shape:
        value = _usable(value, findings)
    try:
        # Not strict, because JSON Schema accepts 2.0 as an integer.
        definition = msgspec.convert(value, Definition, strict=False)
    except msgspec.ValidationError as error:
        if not findings:
            findings.append(Finding((), "type", str(error)))
        return None
    index, parents, children, order = check_rules(definition, findings, language, handlers)
    if find is not None:
        check_callees(definition, find, findings)
    if findings:
        return None
    content = canonical(definition)
    return WorkflowPlan(version_of(content), content, definition, index, parents, children, order.steps, order.depth)


def _decoded(data: bytes, findings: Findings) -> str:
    if len(data) > MAX_BYTES:
        message = f"the definition has {len(data):,} bytes; the limit is {MAX_BYTES:,}"
        findings.append(Finding((), "limit", message))
        return ""
    try:
        return data.decode(encoding_of(data))
    except UnicodeDecodeError as error:
        text = data[: error.start].decode(encoding_of(data), "replace")
        message = encoding_fault(error)
        findings.append(Finding((), "syntax", message, offset=len(text)))
        return text


def _flaws(text: str, source: str, form: Format, findings: Findings) -> tuple[Flaw, ...]:
    wanted = {path[:length] for path, *_ in findings for length in range(len(path) + 1) if path}
    spans: Mapping[Path, tuple[TextSpan, TextSpan]] = {}
    if wanted:
        spans = (locate_json if form == "json" else locate_yaml)(text, wanted)
    starts = [0]
    for line in text.splitlines(keepends=True) if "\r" in text else text.split("\n"):
        starts.append(starts[-1] + len(line) + ("\r" not in text))
    flaws = set()
    for finding in findings:
        offset = _offset(text, finding, spans)
        row = max(1, bisect_right(starts, offset, hi=max(1, len(starts) - 1)))
        column = offset - starts[row - 1] + 1
        flaws.add(Flaw(source, row, column, finding.kind, finding.message, finding.name, finding.suggestion))
    return tuple(sorted(flaws))


def _offset(text: str, finding: Finding, spans: Mapping[Path, tuple[TextSpan, TextSpan]]) -> int:
    """Return a finding's character offset, or that of the nearest enclosing element if it has none of its own."""
    if not finding.path:
        return min(finding.offset, len(text))
    path = finding.path
    while path not in spans and path:
        path = path[:-1]
    if path not in spans:
        return 0
    key, value = spans[path]
    if finding.at_key and path == finding.path:
        return key.start
    if finding.part:
        begin = text.find(finding.part, value.start, value.end)
        if begin >= 0:
            return begin + min(finding.offset, len(finding.part))
    return value.start


def _usable(value: Any, findings: Iterable[Finding]) -> Any:
    """Return a copy of `value` without the fields named in `findings`, or None if nothing can be kept.

    That lets the rest of a definition that fails the schema still be checked.
    """
    if not isinstance(value, dict) or not isinstance(value.get("steps"), list):
        return None
    left = {**value, "steps": [dict(step) if isinstance(step, dict) else {} for step in value["steps"]]}
    for finding in findings:
        if finding.path and finding.path[0] == "steps" and len(finding.path) > _STEP_PATH_LENGTH:
            _, number, field, *_ = finding.path
            left["steps"][number].pop(field, None)
            if field in _SUBSTITUTES:
                left["steps"][number][field] = _SUBSTITUTES[str(field)]
        elif len(finding.path) > 1 and finding.path[0] == "input" and isinstance(left.get("input"), dict):
            left["input"] = {**left["input"], finding.path[1]: {}}
        elif finding.path and finding.path[0] != "steps":
            left.pop(finding.path[0], None)
    left.setdefault("name", "unknown")
    for number, step in enumerate(left["steps"]):
        step.setdefault("id", f"step number {number + 1}")
    return left
