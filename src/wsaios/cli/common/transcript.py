"""Text output for transcripts, and for the answers of models among a task's steps."""

import shlex
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final

from wsaios.cli.terminal.output import printable
from wsaios.kernel.codec.json_text import as_text
from wsaios.kernel.costs.usage import marked_cost
from wsaios.kernel.functions.transcript import Part, TranscriptStep
from wsaios.kernel.reports.views import about, amount

_LABEL_WIDTH: Final = 10
_USUAL_ENDINGS: Final = (None, "stop", "tool_call")

Line = tuple[str, str]
"""A label and its text, which may have several lines."""


def transcript_lines(task_id: str, entries: Sequence[TranscriptStep]) -> Iterator[str]:
    """Format each entry as a heading and indented text. No text is clipped, and each note is printed once."""
    has_several = len({_conversation_of(entry) for entry in entries if entry.model} - {""}) > 1
    for entry in entries:
        yield printable(_heading(entry, names_conversation=has_several))
        yield from map(printable, labelled_lines((*_message_lines(entry), *_outcome_lines(task_id, entry))))
    for note in dict.fromkeys(entry.note for entry in entries if entry.note):
        yield from ("", note)


def labelled_lines(texts: Iterable[Line], indent: str = "  ") -> Iterator[str]:
    """Put each text beside its label. Its later lines are indented too, so that none can pass for a label."""
    for label, text in texts:
        for number, line in enumerate(text.split("\n")):
            yield f"{indent}{'' if number else label:<{_LABEL_WIDTH}} {line}".rstrip()


def part_text(part: Part) -> str:  # noqa: PLR0911  # one for each type
    """Return the words of a part of a message, such as ``refund({"amount":42})`` for the call of a tool."""
    match part:
        case {"type": "text" | "reasoning", "content": content}:
            return as_text(content)
        case {"type": "tool_call", "name": name, "arguments": arguments}:
            return f"{name}({as_text(arguments)})"
        case {"type": "tool_call_response", "response": response}:
            return response if isinstance(response, str) else "\n".join(map(part_text, response))
        case {"type": "server_tool_call", "name": name, "server_tool_call": call}:
            return f"{name}({as_text(call)})"
        case {"type": "server_tool_call_response", "server_tool_call_response": response}:
            return as_text(response)
        case {"type": "blob", "mime_type": media_type, "bytes": size_bytes}:
            return f"[{media_type}, {amount(size_bytes, 'byte')}]"
        case {"type": "uri", "uri": uri}:
            return f"[{uri}]"
        case {"type": "embeddings", "count": count}:
            return f"[{amount(count, 'embedding')}]"
    return as_text(part)


def _conversation_of(entry: TranscriptStep) -> str:
    return entry.conversation_name or str(entry.conversation or "")


def _heading(entry: TranscriptStep, *, names_conversation: bool) -> str:
    facts = [f"{entry.started_at:%Y-%m-%d %H:%M:%S}", f"{entry.kind} {entry.model or entry.label}"]
    if entry.model and entry.label != entry.model:
        facts.append(f"step {entry.label}")
    if names_conversation and (conversation := _conversation_of(entry)):
        facts.append(f"conversation {conversation}")
    if entry.state != "succeeded":
        facts.append(entry.state)
    if entry.duration_s is not None:
        facts.append(about(entry.duration_s))
    if usage := entry.usage:
        facts.append(f"{usage.input_tokens:,} in, {usage.output_tokens:,} out")
        facts.append("no price" if usage.calls and usage.unpriced == usage.calls else f"cost {marked_cost(usage)}")
    return "  ".join(facts)


def _message_lines(entry: TranscriptStep) -> Iterator[Line]:
    yield from _setting_lines(entry.settings)
    if entry.dropped:
        yield "left out", amount(entry.dropped, "earlier message")
    for message in (*(entry.input or ()), *entry.output):
        for part in message["parts"]:
            yield "reasoning" if part["type"] == "reasoning" else message["role"], part_text(part)
        if message.get("finish_reason") not in _USUAL_ENDINGS:
            yield "ended by", as_text(message["finish_reason"])


def _setting_lines(settings: dict[str, Any]) -> Iterator[Line]:
    """Yield the settings on one line, and then each tool as it was described to the model."""
    others = dict(settings)
    tools = others.pop("tools") if others.get("tools") else ()
    if others:
        yield "settings", ", ".join(f"{name}={as_text(value)}" for name, value in others.items())
    for tool in tools:
        yield "offers", _tool_text(tool)


def _tool_text(tool: Any) -> str:
    match tool:
        case {"function": dict(function)}:
            return _tool_text(function)
        case {"parameters": {"properties": dict(parameters)}} | {"input_schema": {"properties": dict(parameters)}}:
            lines = [_described(f"{tool.get('name')}({', '.join(parameters)})", tool)]
            lines += [_described(f"  {name}", schema) for name, schema in parameters.items() if _description(schema)]
            return "\n".join(lines)
        case {"name": name} | {"type": name}:
            return _described(as_text(name), tool)
    return as_text(tool)


def _description(schema: object) -> object:
    return schema.get("description") if isinstance(schema, dict) else None


def _described(name: str, schema: object) -> str:
    return f"{name}: {description}" if (description := _description(schema)) else name


def _outcome_lines(task_id: str, entry: TranscriptStep) -> Iterator[Line]:
    values = {
        "shows": entry.show,
        "answer" if entry.kind == "approval" else "result": entry.result,
        "sent by": entry.sent_by,
        "error": entry.error,
    }
    yield from ((label, as_text(value)) for label, value in values.items() if value is not None)
    if entry.event and entry.kind == "wait_for":
        yield "event", entry.event
    elif entry.event:
        yield "to answer", shlex.join(["wsaios", "task", "signal", task_id, entry.name, "--data", "true"])
        if editable := entry.tool and entry.show.get("editable"):
            edited = as_text({"approved": True, "arguments": editable})
            yield "to edit", shlex.join(["wsaios", "task", "signal", task_id, entry.name, "--data", edited])
    if entry.child and (entry.kind != "model" or entry.error):
        yield "child", f"{entry.child} ({entry.handler})"
    if entry.rows:
        more = entry.rows - len(entry.row_tasks)
        yield "rows", " ".join(entry.row_tasks) + (f" and {more:,} more" if more else "")
