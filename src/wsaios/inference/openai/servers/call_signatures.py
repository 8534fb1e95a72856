"""Give a server back the signatures of its tool calls, for which the Messages and Responses APIs have no field.

Gemini 3 signs the first call of each answer, and refuses to continue a turn without those signatures:
https://ai.google.dev/gemini-api/docs/thought-signatures
"""

import hashlib
import re
from functools import cached_property
from http import HTTPStatus
from typing import Any, Final

import msgspec

from wsaios.inference.conversation_memory import Caller
from wsaios.inference.endpoints.server import Server
from wsaios.inference.openai.errors import ApiError

Message = dict[str, Any]
_FIELD: Final = "extra_content"
_PLACEHOLDER: Final = {"google": {"thought_signature": "skip_thought_signature_validator"}}
"""Google's value for a call that has no signature. The model then lacks the reasoning that led to the call."""
_NAMES_SIGNATURE: Final = re.compile(r"thought[_ ]?signature", re.IGNORECASE)


def demands_signature(error: ApiError) -> bool:
    """Return whether a server has refused a request because of a tool call's signature."""
    return error.status_code == HTTPStatus.BAD_REQUEST and _NAMES_SIGNATURE.search(str(error.body)) is not None


class CallSignatures:
    """The signatures of one chat request and its answer. They are kept in the caller's memory, for this server only.

    A signature is found by its call's id and the messages before it, because a server may repeat or omit ids.
    If the client has edited those messages, the id alone finds it.
    """

    def __init__(self, caller: Caller, server: Server, messages: list[Message]) -> None:
        self._caller = caller
        self._server_key = f"signatures {server.base_url} {server.model}"
        self._messages = messages
        self._call_ids: dict[str, object] = {}

    def restored(self, *, with_placeholders: bool = False) -> list[Message]:
        """Return the messages with the signatures that are kept. One that the client has sent stays as it is."""
        if not (with_placeholders or self._caller.recall(self._server_key)):
            return self._messages
        messages = list(self._messages)
        for position, message in enumerate(self._messages):
            calls = [dict(call) for call in _calls_of(message)]
            if not calls:
                continue
            for call in calls:
                if not call.get(_FIELD) and (signature := self._recall(position, call.get("id"))):
                    call[_FIELD] = signature
            first = calls[0]
            # If the server gave the call no id, the one in the request is the gateway's.
            if not first.get(_FIELD) and (signature := self._recall(position, None)):
                first[_FIELD] = signature
            if not first.get(_FIELD) and with_placeholders:
                first[_FIELD] = _PLACEHOLDER
                # Otherwise each later request of this turn would first be refused too.
                self._remember(position, first.get("id"), _PLACEHOLDER)
            messages[position] = message | {"tool_calls": calls}
        return messages

    def note(self, completion: dict[str, Any]) -> None:
        """Keep the signatures in the answer, or in its next chunk."""
        for choice in completion.get("choices") or ():
            for at, call in enumerate(_calls_of(choice.get("delta")) or _calls_of(choice.get("message"))):
                # In a stream, only the first piece of a call has its id.
                index = f"{choice.get('index')} {call.get('index', at)}"
                if call.get("id"):
                    self._call_ids[index] = call["id"]
                if call.get(_FIELD):
                    self._remember(len(self._messages), self._call_ids.get(index), call[_FIELD])

    def _recall(self, position: int, call_id: object) -> object:
        kept = map(self._caller.recall, self._keys(position, call_id))
        return next(filter(None, kept), None)

    def _remember(self, position: int, call_id: object, signature: object) -> None:
        for key in self._keys(position, call_id):
            self._caller.remember(key, signature)
        # Most servers sign nothing. Without this entry, their requests are neither hashed nor copied.
        self._caller.remember(self._server_key, value=True)

    def _keys(self, position: int, call_id: object) -> list[str]:
        """Return the keys for a call in the message at this position, the most exact first."""
        in_conversation = f"{self._server_key} after {self._digests[position]}"
        if not call_id:
            return [in_conversation]
        # A client chooses the length of an id, and the memory does not count the bytes of its keys.
        id_digest = hashlib.sha256(msgspec.json.encode(call_id)).hexdigest()
        return [f"{in_conversation} call {id_digest}", f"{self._server_key} call {id_digest}"]

    @cached_property
    def _digests(self) -> list[str]:
        """For each message and then for the answer, a hash of the messages before it."""
        digest = hashlib.sha256()
        digests = [digest.hexdigest()]
        for message in self._messages:
            digest.update(msgspec.json.encode(message))
            digests.append(digest.hexdigest())
        return digests


def _calls_of(message: object) -> list[dict[str, Any]]:
    """Return the tool calls of a message or a delta; none if they are malformed."""
    calls = message.get("tool_calls") if isinstance(message, dict) else None
    return calls if isinstance(calls, list) and all(isinstance(call, dict) for call in calls) else []
