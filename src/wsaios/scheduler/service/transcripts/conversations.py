"""Find the earlier call that each kept request continues, and what the request adds to it.

A request continues a call if it names that call's response, or has that call's last message and then an answer. This
only decides what is shown twice: a message is left out of an entry only if the linked call has it.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from itertools import takewhile
from typing import Any

import msgspec

from wsaios.definitions.transcripts.messages import answer_messages
from wsaios.definitions.transcripts.request_pieces import ANSWER, INSTRUCTIONS, PieceReader
from wsaios.kernel.functions.durable import StepRecord
from wsaios.kernel.functions.transcript import KeptRequest, Message, answer_key, decode_request, piece_key, request_key
from wsaios.scheduler.service.transcripts.outline import Listed


@dataclass(eq=False)
class ModelCall:
    """A call whose request was kept.

    Attributes:
        answer_at: Where among its messages the answer of `earlier` begins; 0 if it only names that response.
    """

    id: str
    step: StepRecord
    request: KeptRequest
    output: list[Message]
    conversation_name: str | None
    conversation: int = 0
    earlier: ModelCall | None = None
    answer_at: int = 0


class Conversations:
    """The conversations of one task. `records` has its kept requests by key, and `steps` are in order."""

    def __init__(self, task: int, records: Mapping[str, bytes], steps: Iterable[Listed]) -> None:
        self._task = task
        self._records = records
        self._pieces = PieceReader(lambda name: records[piece_key(task, name)])
        self._count = 0
        self._by_response: dict[str, ModelCall] = {}
        self._by_request: dict[int, list[ModelCall]] = defaultdict(list)
        self._by_exchange: dict[tuple[bytes, bytes], list[ModelCall]] = defaultdict(list)
        self.calls: dict[str, ModelCall] = {}
        for listed in steps:
            if record := records.get(request_key(task, listed.step.child)):
                self._add(listed, decode_request(record))

    def added_messages(self, call: ModelCall) -> tuple[list[Message], int]:
        """Return the messages that a call adds to the one that it continues, and how many of that one's it drops."""
        names = self._pieces.names(call.request.messages)
        if call.earlier is None:
            return self._messages(names), 0
        had = set(self._pieces.names(call.earlier.request.messages))
        if not call.answer_at:
            return self._messages(name for name in names if not (name.startswith(INSTRUCTIONS) and name in had)), 0
        changed = [name for name in names[: call.answer_at] if name not in had]
        following = names[call.answer_at :]
        answer = _leading_answer(following)
        if _words(self._messages(answer)) == _words(call.earlier.output[:1]):
            following = following[len(answer) :]
        dropped = had.difference(names)
        if any(name.startswith(INSTRUCTIONS) for name in changed):
            dropped = {name for name in dropped if not name.startswith(INSTRUCTIONS)}
        return self._messages(changed + following), len(dropped)

    def changed_settings(self, call: ModelCall) -> dict[str, Any]:
        """Return the settings that differ from those of the call that this one continues. A removed one is None."""
        settings = self._pieces.value(call.request.settings)
        if call.request.previous_response and call.earlier is None:
            settings["previous_response_id"] = call.request.previous_response
        earlier = {} if call.earlier is None else self._pieces.value(call.earlier.request.settings)
        return {name: settings.get(name) for name in earlier | settings if earlier.get(name) != settings.get(name)}

    def _add(self, listed: Listed, request: KeptRequest) -> None:
        step = listed.step
        encoded = self._records.get(answer_key(self._task, step.child)) if request.has_stages else step.result
        result = msgspec.json.decode(encoded or b"null")
        output = answer_messages(result, step.spend.finish_reason if step.spend else None) if encoded else []
        call = self.calls[listed.id] = ModelCall(listed.id, step, request, output, listed.name.conversation)
        names = self._pieces.names(request.messages)
        if request.previous_response:
            call.earlier = self._by_response.get(request.previous_response)
        else:
            self._link(call, names)
        if call.earlier is None:
            self._count += 1
        call.conversation = self._count if call.earlier is None else call.earlier.conversation
        if names and output:
            self._by_request[hash(tuple(names))].append(call)
            self._by_exchange[names[-1], _words(output[:1])].append(call)
        if isinstance(result, dict) and isinstance(result.get("id"), str):
            self._by_response[result["id"]] = call

    def _link(self, call: ModelCall, names: list[bytes]) -> None:
        """Find the call that gave the last answer in a request, or else the one before that answer, and so on."""
        for at in range(len(names) - 1, 0, -1):
            if not names[at].startswith(ANSWER) or names[at - 1].startswith(ANSWER):
                continue
            words = _words(self._messages(_leading_answer(names[at:])))
            same_exchange = _ended_before(call, self._by_exchange.get((names[at - 1], words), ()))
            same_request = _ended_before(call, self._by_request.get(hash(tuple(names[:at])), ()))
            same_in_both = [earlier for earlier in same_request if earlier in same_exchange]
            if candidates := same_in_both or same_exchange or same_request:
                same_name = [earlier for earlier in candidates if earlier.conversation_name == call.conversation_name]
                call.earlier = (same_name or candidates)[-1]
                call.answer_at = at
                return

    def _messages(self, names: Iterable[bytes]) -> list[Message]:
        return [self._pieces.value(name) for name in names]


def _ended_before(call: ModelCall, others: Iterable[ModelCall]) -> list[ModelCall]:
    return [other for other in others if other.step.ended_us <= call.step.started_us]


def _leading_answer(names: list[bytes]) -> list[bytes]:
    """Return the messages of the assistant with which a list begins. In the Responses API, one answer has several."""
    return list(takewhile(lambda name: name.startswith(ANSWER), names))


def _words(messages: list[Message]) -> bytes:
    """Return what an answer says and asks for, without the reasoning and the ids, which frameworks drop or change."""
    parts = [part for message in messages for part in message["parts"]]
    text = "".join(part["content"] for part in parts if part["type"] == "text")
    calls = [(part["name"], part["arguments"]) for part in parts if part["type"] == "tool_call"]
    return msgspec.json.encode([text, calls], order="sorted")
