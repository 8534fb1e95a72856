"""Decide which answers a block with ``stream=True`` shows in a turn: those that speak to the chat's user."""

from wsaios.engines.invoke.durable.turn.running_turn import RunningTurn
from wsaios.kernel.chats.messages import asks_for_json, items_of
from wsaios.kernel.functions.durable import StepRecord
from wsaios.sdk.agents.requests import ModelRequest


class ShownAnswers:
    """The requests of one block. A `scope` is the step that encloses the block, or a request."""

    def __init__(self, scope: str, *, is_inner_block: bool) -> None:
        self._scope = scope
        self._is_inner_block = is_inner_block
        self._has_shown = False
        self._has_hidden = False
        self._reply_count = 0

    def admit(self, request: ModelRequest, scope: str, turn: RunningTurn) -> bool:
        """Return whether the answer to a request is shown."""
        is_shown = scope == self._scope and self._speaks_to_user(request, turn)
        self._has_shown |= is_shown
        self._has_hidden |= not is_shown
        return is_shown

    def note_answer(self, step: StepRecord, turn: RunningTurn) -> None:
        """Note an answer that was shown."""
        if not turn.asked_calls.has_calls(step):
            self._reply_count += 1

    def problem(self) -> str:
        """Say what the block has probably shown or hidden by mistake, if anything."""
        if self._reply_count > 1:
            return "has shown an answer that isn't the reply; ask for it in a function with @step(remember=False)"
        if self._has_hidden and not self._has_shown:
            return "has shown no live text; to show JSON or a sub-agent, open a block with stream=True around it"
        return ""

    def _speaks_to_user(self, request: ModelRequest, turn: RunningTurn) -> bool:
        if request.streaming.get("stream") or self._is_inner_block:
            return True
        return not (asks_for_json(request.body) or turn.asked_calls.is_inside_call(items_of(request.body)))
