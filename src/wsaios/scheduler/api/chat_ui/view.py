"""What a browser may see of a turn, as the messages and parts of the AI SDK."""

from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final

import msgspec

from wsaios.kernel.chats.history import result_text
from wsaios.kernel.chats.turns import OPEN, ChatTurn, Text, ToolCall
from wsaios.kernel.costs.usage import QUOTA_USED_UP
from wsaios.kernel.tasks.live_text import REASONING

UiPart = dict[str, Any]
Settled = dict[str, tuple[ToolCall, UiPart]]
"""The calls with a known outcome and their parts, by id. A stream keeps them, so that it makes each part only once."""
MESSAGE_ID: Final = "message_id"
"""The key in a turn's metadata of the id that the browser gave its message."""
RUNNING: Final = "input-available"
REQUESTED: Final = "approval-requested"
RESPONDED: Final = "approval-responded"
DENIED: Final = "output-denied"
ON_SERVER: Final = {"providerExecuted": True}
"""Without this, a page takes a finished call for its own, and posts its result."""
_OUTCOME_ERRORS: Final = {"asked": "It was not run.", "begun": "It may not have finished.", "failed": "It has failed."}


def message_id_of(turn: ChatTurn) -> str:
    """Return the id of a turn's user message. That of the assistant's message is the turn's task."""
    return str(turn.metadata.get(MESSAGE_ID) or f"to_{turn.task}")


def metadata_of(turn: ChatTurn) -> dict[str, Any]:
    """Return the metadata of the assistant's message. It has none of the turn's own, which may be for staff."""
    why = turn.waiting
    asked = [call.id for call in turn.calls if call.state == "asked" and turn.state == OPEN]
    metadata = {"state": turn.state, "waiting": "" if why is None else why.cause or why.waits_for, "asked": asked}
    return metadata | {"error": error_text(turn)} if turn.has_failed else metadata


def error_text(turn: ChatTurn) -> str:
    """Say why a turn has failed. A failure's own message may quote a tool or a provider, so it is only for staff."""
    return "Your budget is used up." if turn.error_kind == QUOTA_USED_UP else "Something went wrong."


@dataclass(frozen=True)
class View:
    """Decides what a browser gets.

    Attributes:
        show: The tools whose arguments it gets, and their results as the model has read them.
        approve: The tools that it may approve. It gets their arguments, since an approval covers only what was seen.
        reasoning: Whether it gets the model's reasoning.
    """

    show: Collection[str] = ()
    approve: Collection[str] = ()
    reasoning: bool = False

    def messages(self, turn: ChatTurn, file_urls: list[str]) -> Iterator[dict[str, Any]]:
        """Yield the user's message and the assistant's."""
        parts: list[UiPart] = [
            {"type": "file", "mediaType": file.media_type, "filename": file.name, "url": url}
            for file, url in zip(turn.files, file_urls, strict=True)
        ]
        if turn.text:
            parts.append({"type": "text", "text": turn.text})
        yield {"id": message_id_of(turn), "role": "user", "parts": parts}
        yield {"id": turn.task, "role": "assistant", "parts": self.parts(turn, {}, {}), "metadata": metadata_of(turn)}

    def parts(self, turn: ChatTurn, answers: Mapping[str, bool], settled: Settled) -> list[UiPart]:
        """Return the stored parts of a turn. `answers` has the approvals that this browser has answered, by call."""
        parts: list[UiPart] = []
        unsettled = _unsettled_calls(turn)
        for part in turn.parts:
            if isinstance(part, ToolCall) and part.id in unsettled:
                parts.append(self._call(part, answers, is_settled=False))
            elif isinstance(part, ToolCall):
                if part.id not in settled or settled[part.id][0] is not part:
                    settled[part.id] = part, self._call(part, answers, is_settled=True)
                parts.append(settled[part.id][1])
            elif isinstance(part, Text):
                parts.append({"type": "text", "text": part.text})
            elif self.reasoning:
                parts.append({"type": "reasoning", "text": part.text})
        if has_question(parts):
            # useChat only sends its answers once no other tool of the message is running. These come back afterwards.
            return [part for part in parts if part.get("state") != RUNNING]
        return parts

    def previews(self, turn: ChatTurn, live: Mapping[str, str]) -> list[UiPart]:
        """Return the parts for the live texts of an open turn, apart from those that it has stored by now."""
        if turn.state != OPEN:
            return []
        stored = {part.step for part in turn.parts if not isinstance(part, ToolCall)} - {""}
        previews = []
        for name, text in live.items():
            is_reasoning = name.endswith(REASONING)
            if text and name.removesuffix(REASONING) not in stored and (self.reasoning or not is_reasoning):
                previews.append({"type": "reasoning" if is_reasoning else "text", "text": text})
        return previews

    def _call(self, call: ToolCall, answers: Mapping[str, bool], *, is_settled: bool) -> UiPart:
        is_shown = call.tool in self.show
        arguments = call.arguments if is_shown or call.tool in self.approve else {}
        part = {"type": f"tool-{call.tool}", "toolCallId": call.id, "input": arguments, **ON_SERVER}
        if call.state == "denied":
            return part | {"state": DENIED, "approval": {"id": call.id, "approved": False}}
        if not is_settled:
            if call.id in answers:
                return part | {"state": RESPONDED, "approval": {"id": call.id, "approved": answers[call.id]}}
            if call.state == "asked" and call.tool in self.approve:
                return part | {"state": REQUESTED, "approval": {"id": call.id}}
            return part | {"state": RUNNING}
        if call.state == "succeeded":
            output = _output_of(call) if is_shown and call.output is not None else None
            return part | {"state": "output-available", "output": output}
        return part | {"state": "output-error", "errorText": _OUTCOME_ERRORS[call.state]}


def _unsettled_calls(turn: ChatTurn) -> set[str]:
    """Return the ids of the calls whose outcome is not known yet.

    Until the model has read a result, a guardrail may still withhold it. And a tool goes on after its turn is stopped.
    """
    unread = {call.id for call in turn.calls if call.output is None and turn.state == OPEN}
    finishing = (call for ended in (*turn.replaced, turn) if ended.is_finishing for call in ended.calls)
    return unread | {call.id for call in finishing if call.state == "begun"}


def _output_of(call: ToolCall) -> object:
    """Return a tool's own value if the model has read just that, as Python or as JSON, or else what it has read."""
    text = result_text(call)
    with suppress(msgspec.DecodeError, RecursionError):
        if text == str(call.result) or msgspec.json.decode(text) == call.result:
            return call.result
    return text


def has_question(parts: list[UiPart]) -> bool:
    """Return whether the browser has an approval to answer."""
    return any(part.get("state") == REQUESTED for part in parts)
