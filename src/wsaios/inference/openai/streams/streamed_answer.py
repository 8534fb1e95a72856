"""Join the pieces of a streamed answer into the output that the same call would give unstreamed."""

from collections.abc import Callable
from contextvars import ContextVar
from typing import Any, Final

from msgspec.structs import replace

from wsaios.inference.formats.deltas import NewParts
from wsaios.inference.formats.endings import worst_reason
from wsaios.kernel.batches.answer_index import Origin
from wsaios.kernel.ports.model import ModelOutput


class StreamedAnswer:
    """Collects the outputs of `piece_of`.

    Attributes:
        begun: Whether the model has generated anything, so that the call has to be paid for.
        finish_reason: None until a piece has one.
    """

    def __init__(self) -> None:
        self.begun = False
        self.finish_reason: str | None = None
        self._new_parts = NewParts()
        self._counts = ModelOutput("")
        self._origin: Origin | None = None
        self._text: list[str] = []
        self._thinking: list[str] = []
        self._refusal: list[str] = []
        self._tool_calls: list[dict[str, Any]] = []
        self._by_index: dict[str, dict[str, Any]] = {}
        self._logprobs: dict[str, Any] = {}

    def without_repeats(self, event: dict[str, Any]) -> dict[str, Any]:
        """Return the next event with only what is new in its ``message``."""
        match event:
            case {"choices": [dict(choice), *_]}:
                return event | {"choices": [choice | {"message": self._new_parts.of(choice)}]}
        return event

    def add(self, piece: ModelOutput) -> None:
        """Take the next piece."""
        self.begun = self.begun or bool(piece.value or piece.thinking or piece.refusal or piece.tool_calls)
        self.finish_reason = worst_reason((piece.finish_reason, self.finish_reason))
        if piece.input_tokens is not None:
            self._counts = piece
        self._origin = piece.origin or self._origin
        self._text.append(piece.value)
        self._thinking.append(piece.thinking)
        self._refusal.append(piece.refusal)
        for fragment in piece.tool_calls:
            self._add_to_tool_call(fragment)
        if isinstance(piece.logprobs, dict):
            for name, values in piece.logprobs.items():
                if isinstance(values, list):
                    self._logprobs.setdefault(name, []).extend(values)

    def output(self) -> ModelOutput:
        """Return what has arrived so far."""
        return replace(
            self._counts,
            value="".join(self._text),
            finish_reason=self.finish_reason,
            thinking="".join(self._thinking),
            refusal="".join(self._refusal),
            tool_calls=self._tool_calls,
            logprobs=self._logprobs or None,
            origin=self._origin,
        )

    def _add_to_tool_call(self, fragment: dict[str, Any]) -> None:
        index = str(fragment.get("index"))
        call = self._by_index.get(index)
        # Some servers give all calls the same index, or none, so a new id also starts a new call.
        if call is None or (fragment.get("id") and call.get("id") and fragment["id"] != call["id"]):
            call = self._by_index[index] = {}
            self._tool_calls.append(call)
        _merge(call, {name: value for name, value in fragment.items() if name != "index"})


on_answer_started: Final[ContextVar[Callable[[int, StreamedAnswer], None]]] = ContextVar(
    "on_answer_started", default=lambda _row, _answer: None
)
"""Receives a row's answer before its first piece, so that what has arrived can be counted if the call is cancelled."""


def _merge(whole: dict[str, Any], fragment: dict[str, Any]) -> None:
    """Append to a tool call's arguments. Any other field keeps its first value, since some servers repeat them."""
    for name, value in fragment.items():
        known = whole.get(name)
        if isinstance(value, dict) and isinstance(known, dict):
            _merge(known, value)
        elif name in {"arguments", "input"} and isinstance(value, str) and isinstance(known, str):
            whole[name] = known + value
        elif not known and value is not None:
            whole[name] = value
