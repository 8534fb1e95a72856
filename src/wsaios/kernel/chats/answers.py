"""Read a model's answer from the result of its task, in the form of Chat Completions or of Responses."""

from datetime import datetime
from hashlib import blake2b
from typing import Any, Final, NamedTuple

import msgspec

from wsaios.kernel.chats.messages import Item, text_of
from wsaios.kernel.chats.stored import AnswerNote, AskedCall, short_digest
from wsaios.kernel.functions.durable import StepRecord

_REASONING_FIELDS: Final = ("reasoning_content", "reasoning", "reasoning_details")
_FILTERED: Final = "content_filter"
_CLAUDES_THINKING: Final = "thinking_blocks:"
"""Begins the encrypted content of a reasoning item that was translated from Anthropic's API."""


class Answer(NamedTuple):
    """An answer, which is the first choice of a response.

    Attributes:
        native: The reasoning that its model wants back with the calls.
        other_calls: Those of the other choices.
    """

    text: str
    reasoning: str
    calls: list[AskedCall]
    native: Item
    other_calls: tuple[AskedCall, ...] = ()


class _Call(msgspec.Struct):
    id: Any = None
    function: Item | None = None


class _Message(msgspec.Struct):
    role: Any = None
    content: Any = None
    tool_calls: list[_Call] | None = None
    reasoning_content: Any = None
    reasoning: Any = None
    reasoning_details: Any = None
    thinking_blocks: Any = None
    anthropic_message: Any = None


class _Choice(msgspec.Struct):
    message: _Message | None = None
    finish_reason: Any = None


class _Result(_Message):
    """A response of either API, or a message by itself."""

    object: Any = None
    choices: list[_Choice] | None = None
    output: list[Item] | None = None
    incomplete_details: Item | None = None


_decode: Final = msgspec.json.Decoder(_Result).decode


def answer_id(step: StepRecord) -> str:
    """Return the id of a step's answer. A replay may give the same step another answer."""
    return blake2b(step.name.encode() + step.result, digest_size=6).hexdigest()


def read_answer(result: bytes) -> Answer:
    """Read the result of a model's task. One without calls or reasoning, or of an unknown form, reads as empty."""
    empty = Answer("", "", [], {})
    if b"_call" not in result and b"reasoning" not in result:
        return empty
    try:
        decoded = _decode(result)
    except msgspec.MsgspecError, ValueError, RecursionError:
        return empty
    if decoded.object == "response":
        return _from_output(decoded.output or [])
    if decoded.choices:
        first, *others = (_from_message(choice.message or _Message()) for choice in decoded.choices)
        return first._replace(other_calls=tuple(call for other in others for call in other.calls))
    return _from_message(decoded) if decoded.role == "assistant" else empty


def was_filtered(result: bytes) -> bool:
    """Return whether a response says that a content filter has stopped it, as does Claude's ``refusal``."""
    if _FILTERED.encode() not in result:
        return False
    try:
        decoded = _decode(result)
    except msgspec.MsgspecError, ValueError, RecursionError:
        return False
    reason = decoded.choices[0].finish_reason if decoded.choices else (decoded.incomplete_details or {}).get("reason")
    return str(reason).startswith(_FILTERED)


def note_of_answer(step: StepRecord, model: str, at: datetime) -> AnswerNote | None:
    """Return what a turn keeps of the answer in a step, if anything."""
    answer = read_answer(step.result)
    text = answer.text.strip() if step.streamed else ""
    reasoning = answer.reasoning if step.streamed else ""
    if answer.calls:
        call_ids = [call.id for call in answer.calls]
        return AnswerNote(answer_id(step), step.name, at, model, call_ids, text, reasoning, native=answer.native)
    if reasoning:
        return AnswerNote(answer_id(step), step.name, at, reasoning=reasoning, text_digest=short_digest(text))
    return None


def _from_message(message: _Message) -> Answer:
    calls = [_asked(call.id, call.function) for call in message.tool_calls or () if call.function is not None]
    fields = {name: value for name in _REASONING_FIELDS if (value := getattr(message, name)) is not None}
    # Claude signs its thinking together with all that came before it, and needs none from an earlier turn.
    is_claude = message.thinking_blocks is not None or message.anthropic_message is not None
    native = {"fields": fields} if fields and not is_claude else {}
    return Answer(text_of(message.content), text_of(message.reasoning_content or message.reasoning), calls, native)


def _from_output(output: list[Item]) -> Answer:
    call_items = [item for item in output if item.get("type") == "function_call"]
    calls = [_asked(item.get("call_id"), item) for item in call_items]
    messages = [item for item in output if item.get("type") == "message"]
    text = "".join(text_of(item.get("content")) for item in messages)
    thoughts = [item for item in output if item.get("type") == "reasoning"]
    readable = (text_of(item.get("content") or item.get("summary")) for item in thoughts)
    items = [
        {name: value for name, value in item.items() if name != "status"} for item in filter(_can_go_back, thoughts)
    ]
    native: Item = {"items": items} if items else {}
    # OpenAI pairs reasoning with the item after it by their ids, and refuses either without the other.
    if items and len(items) == len(thoughts) and "id" in items[-1]:
        native["text_id"] = messages[-1].get("id") if messages else None
        native["call_ids"] = [item.get("id") for item in call_items]
    # Without its phase, OpenAI's models take the text before a call for a final answer.
    if messages and (phase := messages[-1].get("phase")):
        native["phase"] = phase
    return Answer(text, "\n\n".join(filter(None, readable)), calls, native)


def _can_go_back(thought: Item) -> bool:
    encrypted = str(thought.get("encrypted_content") or "")
    return bool(encrypted or thought.get("content")) and not encrypted.startswith(_CLAUDES_THINKING)


def _asked(call_id: object, function: Item) -> AskedCall:
    arguments = function.get("arguments") or "{}"
    try:
        decoded = msgspec.json.decode(arguments) if isinstance(arguments, str) else arguments
    except msgspec.MsgspecError, RecursionError:
        decoded = arguments
    return AskedCall(str(call_id or ""), str(function.get("name")), decoded, str(function.get("namespace") or ""))
