"""Notice a chat or completion stream that was cut off, although it ends like a whole one.

A proxy that loses its upstream may still send ``[DONE]``. Such a stream has neither a finish reason nor closing token
counts. Some servers end whole answers that way too, so the verdict depends on what the server has sent before.
Half a tool call without a finish reason is never a whole answer, even if the proxy adds token counts of its own.

Such a stream is accepted if the server has never sent a finish reason, and is otherwise retried. If the repeat is the
same, such streams are accepted from then on, with a warning. If the server has also ended a stream with token counts,
that takes 20 such streams in a row. The gateway can't retry a stream that has begun, so it ends it with an error. All
this is remembered only while the model is loaded, so a cut in the first answer after a restart goes unnoticed.
"""

from collections import Counter, defaultdict
from collections.abc import Mapping
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

import msgspec

from wsaios.inference.conversation_memory import current_caller
from wsaios.inference.endpoints.failover import Warn
from wsaios.inference.endpoints.server import Server
from wsaios.inference.formats.deltas import has_content
from wsaios.inference.formats.endings import Ending, ending_of_reason
from wsaios.inference.openai.errors import ConnectionDropped
from wsaios.kernel.codec.foreign_json import decode_foreign
from wsaios.kernel.ports.model import BrokenOffAnswer

Route = tuple[str, str, str]
"""A server's base URL, its model and a path."""
_STREAM_FIELDS: Final = ("stream", "stream_options")
_ONLINE_REQUEST: Final = 0
"""The key of all the gateway's requests. Its clients may never repeat one, so the next stream counts as a repeat."""
_REMEMBERED_REQUESTS: Final = 10_000
_MISSES_OF_A_CHANGED_SERVER: Final = 20

is_last_attempt: Final = ContextVar("wsaios_is_last_attempt", default=False)
"""Whether the task of the request that is being sent has no further attempt. The model's handler sets it."""


def route_of(server: Server, path: str) -> Route:
    """Return the key under which a server's habits are remembered."""
    return server.base_url, server.model, path


def has_one_choice(body: Mapping[str, Any]) -> bool:
    """Return whether a chat or completion request asks for a single answer."""
    return body.get("n") in (None, 1) and not isinstance(body.get("prompt"), list)


class _ToolCall(NamedTuple):
    id: object
    arguments: list[str]


class StreamEnding:
    """Follows how the choices of one stream end.

    Attributes:
        reasons: The finish reason of each choice that has begun, or None while it has none.
        has_closing_counts: Whether token counts have followed the answer. Running totals in every chunk don't count.
    """

    def __init__(self, body: Mapping[str, Any]) -> None:
        self.body = body
        self.reasons: dict[str, object] = {}
        self.has_closing_counts = False
        self.calls_tools = False
        self._has_one_choice = has_one_choice(body)
        self._has_chunk_without_counts = False
        self._calls: dict[tuple[str, str], _ToolCall] = {}

    def add(self, chunk: dict[str, Any]) -> None:
        """Take the next chunk, which may be malformed."""
        choices = _choices_of(chunk)
        if chunk.get("usage") or any(choice.get("usage") for choice in choices):
            self.has_closing_counts = bool(self.reasons) and (self._has_chunk_without_counts or not choices)
            self._has_chunk_without_counts = False
        elif choices:
            self.has_closing_counts = False
            self._has_chunk_without_counts = True
        for choice in choices:
            # Some servers number the chunks of their only choice.
            index = "" if self._has_one_choice else str(choice.get("index") or 0)
            reason = "error" if choice.get("error") else choice.get("finish_reason")
            self.reasons[index] = reason or self.reasons.get(index)
            if isinstance(delta := choice.get("delta"), dict) and delta.get("tool_calls"):
                self.calls_tools = True
                self._add_to_calls(index, delta["tool_calls"])

    def unended_arguments(self) -> list[str]:
        """Return the arguments of the tool calls in the choices that have no finish reason."""
        return ["".join(call.arguments) for (choice, _), call in self._calls.items() if not self.reasons[choice]]

    def _add_to_calls(self, choice: str, fragments: object) -> None:
        for fragment in fragments if isinstance(fragments, list) else ():
            match fragment:
                case {"function": dict(function)} if has_content(fragment):
                    key = choice, str(fragment.get("index"))
                    call = self._calls.get(key)
                    # Some servers give all calls the same index, or none, so a new id also starts a new call.
                    if call is None or (fragment.get("id") or call.id) != call.id:
                        call = self._calls[key] = _ToolCall(fragment.get("id"), [])
                    if isinstance(arguments := function.get("arguments"), str):
                        call.arguments.append(arguments)
                    elif arguments is not None:
                        call.arguments.append(msgspec.json.encode(arguments).decode())


@dataclass(slots=True)
class _Habit:
    """How a route's streams of one kind end: text, or tool calls. A miss has no finish reason and no closing counts.

    Attributes:
        has_sent_reason: Whether such a stream has had a finish reason.
        is_reliable: Whether one that went well has had closing counts, so that even a repeated miss is a fault.
        omits_reasons: Whether misses are taken for whole answers.
    """

    has_sent_reason: bool = False
    is_reliable: bool = False
    omits_reasons: bool = False
    misses_in_a_row: int = 0
    misses_by_request: Counter[int] = field(default_factory=Counter)


class FinishHabits:
    """Learns how each server ends its answers, and rejects the streams that don't fit."""

    def __init__(self, warn: Warn | None) -> None:
        self._warn = warn
        self._send_reasons: set[Route] = set()
        self._habits = defaultdict[Route, defaultdict[bool, _Habit]](lambda: defaultdict(_Habit))

    def keeps_omitting(self, route: Route) -> bool:
        """Return whether a route's latest streams have had neither a finish reason nor token counts."""
        return any(habit.misses_in_a_row > 1 or habit.omits_reasons for habit in self._habits[route].values())

    def keeps_cutting(self, route: Route, body: Mapping[str, Any]) -> bool:
        """Return whether the stream of this request has been rejected more than once."""
        misses = [habit.misses_by_request for habit in self._habits[route].values() if habit.misses_by_request]
        return sum(by_request[_key_of(body)] for by_request in misses) > 1

    def note_response(self, route: Route, response: object) -> None:
        """Learn from an unstreamed response."""
        if route not in self._send_reasons and any(choice.get("finish_reason") for choice in _choices_of(response)):
            self._send_reasons.add(route)

    def check_stream(self, server: Server, path: str, ending: StreamEnding) -> None:
        """Learn from a stream that has ended. Raise `ConnectionDropped` if it seems to be cut off."""
        if not ending.reasons:
            return
        route = route_of(server, path)
        habit = self._habits[route][ending.calls_tools]
        if any(ending.reasons.values()):
            self._send_reasons.add(route)
            habit.has_sent_reason = True
        _check_tool_calls(server, habit, ending)
        if ending.has_closing_counts or all(ending.reasons.values()):
            _note_whole(habit, ending)
            return
        if habit.omits_reasons:
            return
        self._judge_miss(server, route, habit, ending)

    def _judge_miss(self, server: Server, route: Route, habit: _Habit, ending: StreamEnding) -> None:
        _note_miss(habit, ending)
        if route not in self._send_reasons:
            return
        # A stream that can't be repeated to find out needs the evidence of a stream of the same kind.
        can_be_repeated = not (current_caller.get().online or is_last_attempt.get())
        if habit.omits_reasons:
            self._report_omission(server)
        elif habit.has_sent_reason or can_be_repeated:
            message = f"the stream from {server.label} ended before the answer was complete: it has no finish reason"
            raise ConnectionDropped(message)

    def _report_omission(self, server: Server) -> None:
        if self._warn is not None:
            self._warn(
                "this server's streams repeatedly end without a finish reason, so they are now accepted as whole; "
                "if answers are incomplete, check the proxies in front of it",
                endpoint=server.label,
            )


def _check_tool_calls(server: Server, habit: _Habit, ending: StreamEnding) -> None:
    """Raise if a choice without a finish reason has a tool call whose arguments are not complete JSON."""
    # A server that never sends a finish reason may also send nothing for a tool without parameters.
    unended = [arguments for arguments in ending.unended_arguments() if arguments or habit.has_sent_reason]
    if all(map(_is_json, unended)):
        return
    message = f"the stream from {server.label} ended in the middle of a tool call, without a finish reason"
    if not habit.has_sent_reason:
        # The token limit may have cut it, and would do so again. That must not be waited out like an outage.
        raise BrokenOffAnswer(message)
    _count_miss(habit, ending)
    raise ConnectionDropped(message)


def _is_json(text: str) -> bool:
    try:
        decode_foreign(text)
    except msgspec.MsgspecError, RecursionError:
        return False
    return True


def _note_whole(habit: _Habit, ending: StreamEnding) -> None:
    habit.misses_in_a_row = 0
    if habit.misses_by_request:
        habit.misses_by_request.pop(_key_of(ending.body), None)
    # A server may send its last chunk only when something goes wrong.
    went_well = all(ending_of_reason(reason) < Ending.CUT_OFF for reason in ending.reasons.values())
    if ending.has_closing_counts and went_well:
        habit.is_reliable = True
        habit.omits_reasons = False


def _note_miss(habit: _Habit, ending: StreamEnding) -> None:
    habit.misses_in_a_row += 1
    if habit.misses_in_a_row >= _MISSES_OF_A_CHANGED_SERVER:
        habit.is_reliable = False
    if _count_miss(habit, ending) > 1 and not habit.is_reliable:
        habit.omits_reasons = True
        habit.misses_by_request.clear()


def _count_miss(habit: _Habit, ending: StreamEnding) -> int:
    """Count a rejected stream, and return how many its request has had."""
    misses = habit.misses_by_request
    if len(misses) >= _REMEMBERED_REQUESTS:
        del misses[next(iter(misses))]
    key = _key_of(ending.body)
    misses[key] += 1
    return misses[key]


def _key_of(body: Mapping[str, Any]) -> int:
    if current_caller.get().online:
        return _ONLINE_REQUEST
    return hash(msgspec.json.encode({name: value for name, value in body.items() if name not in _STREAM_FIELDS}))


def _choices_of(document: object) -> list[dict[str, Any]]:
    choices = document.get("choices") if isinstance(document, dict) else None
    return [choice for choice in choices if isinstance(choice, dict)] if isinstance(choices, list) else []
