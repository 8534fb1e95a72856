"""Build the output items of a response from a chat message or its pieces, and the stream events that describe them."""

from collections.abc import Callable, Mapping
from typing import Any, Final

from wsaios.inference.formats.deltas import NewParts, has_content
from wsaios.inference.formats.responses_api.signed_thinking import encrypted_content
from wsaios.inference.formats.responses_api.tools import Tool, text_of
from wsaios.kernel.models.thinking import ThinkingSplitter
from wsaios.kernel.ports.model import UnusableAnswer

Item = dict[str, Any]
Emit = Callable[[str, dict[str, Any]], None]
"""Takes an event's type without ``response.``, and its fields. They change later, so it must encode them at once."""
REASONING_PREFIX: Final = "rs_chat"
_CALLS: Final = {
    "function_call": ("function_call_arguments", "arguments"),
    "custom_tool_call": ("custom_tool_call_input", "input"),
}
"""For each type of call, the name of its events and the field that they fill."""
_TEXT_FIELDS: Final = {"output_text": "text", "reasoning_text": "text", "refusal": "refusal"}
"""The field that holds the text, for each type of content part."""


class Output:
    """The items of one response. `unique` goes into their ids, and `tools` are those of the request.

    A function call stays open until `close`, because the pieces of several calls may alternate. So does a
    reasoning item whose signature comes at the end, and the items after it, so that all end in their order.

    Attributes:
        answer_chars: The length of the answer so far, without its thinking.
    """

    def __init__(self, emit: Emit, unique: str, tools: Mapping[str, Tool] | None = None) -> None:
        self.items: list[Item] = []
        self.answer_chars = 0
        self._new_parts = NewParts()
        self._splitter = ThinkingSplitter()
        self._held_logprobs: list[Any] = []
        self._emit = emit
        self._unique = unique
        self._tools = tools or {}
        self._signed: int | None = None
        """The position of the reasoning item for Claude's signed thinking."""
        self._part: Item | None = None
        """The open content part, which is the last part of the last item."""
        self._pieces: list[str] = []
        self._calls: dict[object, int] = {}
        """The position of the latest function call for each index in the chat stream."""

    def add_choice(self, choice: dict[str, Any]) -> None:
        """Add the message of a chat choice, or a streamed piece of it. Raises `UnusableAnswer`."""
        try:
            self._add_choice(choice)
        except AttributeError, TypeError:
            raise UnusableAnswer("the response is not in the OpenAI format: a message has a wrong type") from None

    def _add_choice(self, choice: dict[str, Any]) -> None:
        message = self._new_parts.of(choice) or {}
        self.add_text("reasoning_text", message.get("reasoning_content") or message.get("reasoning"))
        content = message.get("content")
        if isinstance(content, list):
            content = "".join(str(part.get("text", "")) for part in content if part.get("type") == "text")
        if isinstance(blocks := message.get("thinking_blocks"), list):
            self._add_signed_thinking(blocks)
        self.add_content(content, (choice.get("logprobs") or {}).get("content") or ())
        self.add_text("refusal", message.get("refusal"))
        for at, call in enumerate(message.get("tool_calls") or ()):
            if has_content(call):
                self._add_call(call.get("index", at), call.get("id"), call.get("function") or {})

    def add_content(self, text: object, logprobs: Any = ()) -> None:
        """Append a piece of the model's text, in which thinking between tags becomes a reasoning item."""
        if text and isinstance(text, str):
            self._held_logprobs += logprobs
            self._add_split(*self._splitter.add(text))

    def end_content(self) -> None:
        """Append what `add_content` has held back."""
        self._add_split(*self._splitter.end())

    def _add_split(self, thinking: str, answer: str) -> None:
        self.add_text("reasoning_text", thinking)
        self.add_text("output_text", answer, self._held_logprobs)
        if thinking or answer:
            self._held_logprobs = []

    def _add_signed_thinking(self, blocks: list[Any]) -> None:
        """Put the blocks into a reasoning item. A stream announces them with an empty list, and has them at its end."""
        if self._signed is None:
            if self._part is None or self._part["type"] != "reasoning_text":
                self._end_item("completed")
                self._begin_reasoning()
            self._signed = len(self.items) - 1
        if blocks:
            self.items[self._signed]["encrypted_content"] = encrypted_content(blocks)

    def add_text(self, kind: str, text: object, logprobs: Any = ()) -> None:
        """Append to the content part of this type, and begin it if necessary."""
        if not (text and isinstance(text, str)):
            return
        part = self._part if self._part is not None and self._part["type"] == kind else self._begin_part(kind)
        self._pieces.append(text)
        fields: dict[str, Any] = {"delta": text}
        if kind == "output_text":
            self.answer_chars += len(text)
            fields["logprobs"] = [_logprob(token) | {"top_logprobs": _alternatives(token)} for token in logprobs]
            part["logprobs"] += fields["logprobs"]
        _add_to_part(self._emit, self._place(), kind, fields)

    def close(self, status: str) -> None:
        """End all open items with this status."""
        self.end_content()
        self._end_item(status)
        for at, item in enumerate(self.items):
            if item["type"] == "custom_tool_call":
                # Its text is inside JSON, so it is known only now.
                item["input"] = text_of(item["input"])
                _add_to_call(self._emit, at, item, item["input"])
            elif item["type"] == "function_call" and status == "completed" and not item["arguments"]:
                # Some servers send nothing for a tool without parameters, but clients parse this field as JSON.
                item["arguments"] = "{}"
                _add_to_call(self._emit, at, item, "{}")
            if item["type"] in _CALLS:
                item["status"] = status
                _end_call(self._emit, at, item)
            elif self._signed is None or at < self._signed:
                continue
            elif item["status"] == "in_progress":
                item["status"] = "completed"
            self._emit("output_item.done", {"output_index": at, "item": item})

    def _add_call(self, index: object, call_id: str | None, function: dict[str, Any]) -> None:
        at = self._calls.get(index)
        # Some servers give every call the same index.
        if at is None or (call_id and call_id != self.items[at]["call_id"]):
            self.end_content()
            self._end_item("completed")
            at = self._calls[index] = len(self.items)
            name = function.get("name") or ""
            tool = self._tools.get(name) or Tool(name, None, custom=False, function={})
            kind = "custom_tool_call" if tool.custom else "function_call"
            fields = {"type": kind, "call_id": call_id or f"call_{self._unique}{at}", "name": tool.name}
            fields |= {"namespace": tool.namespace} if tool.namespace else {}
            self._begin_item("ctc_" if tool.custom else "fc_", fields | {_CALLS[kind][1]: ""})
        item = self.items[at]
        item["name"] = item["name"] or function.get("name") or ""
        if arguments := function.get("arguments"):
            item[_CALLS[item["type"]][1]] += arguments
            if item["type"] == "function_call":
                _add_to_call(self._emit, at, item, arguments)

    def _begin_reasoning(self) -> None:
        self._begin_item(REASONING_PREFIX, {"type": "reasoning", "summary": [], "content": []})

    def _begin_item(self, prefix: str, fields: Item) -> None:
        at = len(self.items)
        self.items.append({"id": f"{prefix}{self._unique}{at}", "status": "in_progress", **fields})
        self._emit("output_item.added", {"output_index": at, "item": self.items[at]})

    def _begin_part(self, kind: str) -> Item:
        if self._part is not None and "reasoning_text" not in (kind, self._part["type"]):
            self._end_part(self._part)
        else:
            self._end_item("completed")
            if kind != "reasoning_text":
                self._begin_item("msg_", {"type": "message", "role": "assistant", "content": []})
            elif self._signed != len(self.items) - 1:
                self._begin_reasoning()
        self._part = part = _empty_part(kind)
        self.items[-1]["content"].append(part)
        _begin_part(self._emit, self._place(), kind)
        return part

    def _end_part(self, part: Item) -> None:
        part[_TEXT_FIELDS[part["type"]]] = "".join(self._pieces)
        self._part = None
        self._pieces = []
        if part["type"] == "reasoning_text":
            self.items[-1]["summary"].append(_summary(part["text"]))
        _end_part(self._emit, self._place(), part)

    def _end_item(self, status: str) -> None:
        """End the open message or reasoning, if there is one."""
        if self._part is not None:
            self._end_part(self._part)
            self.items[-1]["status"] = status
            if self._signed is None:
                self._emit("output_item.done", {"output_index": len(self.items) - 1, "item": self.items[-1]})

    def _place(self) -> dict[str, Any]:
        item = self.items[-1]
        return {"item_id": item["id"], "output_index": len(self.items) - 1, "content_index": len(item["content"]) - 1}


def replay(emit: Emit, at: int, item: Item) -> None:
    """Emit the events of an item that is already whole. It may be a server's own, and of any type."""
    place = {"item_id": item.get("id"), "output_index": at}
    parts = (item.get("content") or []) if item.get("type") in ("message", "reasoning") else []
    call = _CALLS.get(str(item.get("type")))
    emptied: Item = {call[1]: ""} if call else {name: [] for name in ("content", "summary") if parts and name in item}
    emit("output_item.added", {"output_index": at, "item": item | emptied})
    if call:
        _add_to_call(emit, at, item, item.get(call[1]))
        _end_call(emit, at, item)
    for index, part in enumerate(parts):
        kind = part.get("type")
        within = place | {"content_index": index}
        if kind in _TEXT_FIELDS:
            _begin_part(emit, within, kind)
            _add_to_part(emit, within, kind, {"delta": part.get(_TEXT_FIELDS[kind])} | _logprobs_of(part))
            _end_part(emit, within, part)
    emit("output_item.done", {"output_index": at, "item": item})


def _empty_part(kind: str) -> Item:
    more: Item = {"annotations": [], "logprobs": []} if kind == "output_text" else {}
    return {"type": kind, _TEXT_FIELDS[kind]: "", **more}


def _summary(text: object) -> Item:
    return {"type": "summary_text", "text": text}


def _in_summary(place: dict[str, Any]) -> dict[str, Any]:
    """Return the place of thinking in a summary, the only one for which OpenAI and Open Responses share events."""
    return {"item_id": place["item_id"], "output_index": place["output_index"], "summary_index": place["content_index"]}


def _begin_part(emit: Emit, place: dict[str, Any], kind: str) -> None:
    if kind == "reasoning_text":
        emit("reasoning_summary_part.added", _in_summary(place) | {"part": _summary("")})
    else:
        emit("content_part.added", place | {"part": _empty_part(kind)})


def _add_to_part(emit: Emit, place: dict[str, Any], kind: str, fields: dict[str, Any]) -> None:
    if kind == "reasoning_text":
        emit("reasoning_summary_text.delta", _in_summary(place) | fields)
    else:
        emit(f"{kind}.delta", place | fields)


def _end_part(emit: Emit, place: dict[str, Any], part: Item) -> None:
    field = _TEXT_FIELDS[part["type"]]
    if part["type"] == "reasoning_text":
        emit("reasoning_summary_text.done", _in_summary(place) | {field: part.get(field)})
        emit("reasoning_summary_part.done", _in_summary(place) | {"part": _summary(part.get(field))})
    else:
        emit(f"{part['type']}.done", place | {field: part.get(field)} | _logprobs_of(part))
        emit("content_part.done", place | {"part": part})


def _add_to_call(emit: Emit, at: int, item: Item, delta: object) -> None:
    emit(f"{_CALLS[item['type']][0]}.delta", {"output_index": at, "item_id": item.get("id"), "delta": delta})


def _end_call(emit: Emit, at: int, item: Item) -> None:
    event, field = _CALLS[item["type"]]
    fields = {"item_id": item.get("id"), "name": item.get("name"), field: item.get(field)}
    emit(f"{event}.done", {"output_index": at, **fields})


def _logprobs_of(part: Item) -> dict[str, Any]:
    return {"logprobs": part.get("logprobs") or []} if part["type"] == "output_text" else {}


def _alternatives(token: dict[str, Any]) -> list[dict[str, Any]]:
    return [_logprob(alternative) for alternative in token.get("top_logprobs") or ()]


def _logprob(token: dict[str, Any]) -> dict[str, Any]:
    return {"token": token.get("token"), "logprob": token.get("logprob"), "bytes": token.get("bytes") or []}
