"""Keep a server's repeated ids apart, so that no turn continues another conversation.

Ollama draws each id from a million numbers. Two of 1,200 responses therefore probably have the same.
"""

import secrets
from typing import Any

from wsaios.inference.conversation_memory import Caller, item_key, response_key


class DistinctIds:
    """Adds a suffix to those ids of one response that the caller's memory already has.

    This applies only if the response says ``store: false``, since its server then has no use for the ids.
    """

    def __init__(self, caller: Caller) -> None:
        self._caller = caller
        self._is_unstored = False
        self._new_ids: dict[str, str] = {}

    def in_response(self, response: dict[str, Any]) -> dict[str, Any]:
        """Return a response, which may be unfinished, with its ids replaced."""
        self._is_unstored |= response.get("store") is False
        if isinstance(items := response.get("output"), list):
            response = response | {"output": [self._replaced(item, "id") for item in items]}
        return dict(self._replaced(response, "id"))

    def in_event(self, event: dict[str, Any]) -> dict[str, Any]:
        """Return an event of the response's stream with its ids replaced."""
        if isinstance(event.get("response"), dict):
            return event | {"response": self.in_response(event["response"])}
        if "item" in event:
            return event | {"item": self._replaced(event["item"], "id")}
        return dict(self._replaced(event, "item_id")) if self._is_unstored else event

    def _replaced(self, owner: Any, field: str) -> Any:
        old_id = owner.get(field) if isinstance(owner, dict) else None
        if not (self._is_unstored and isinstance(old_id, str)):
            return owner
        if old_id not in self._new_ids:
            is_taken = self._caller.recall(response_key(old_id)) or self._caller.recall(item_key(old_id))
            self._new_ids[old_id] = f"{old_id}_{secrets.token_hex(8)}" if is_taken else old_id
        return owner | {field: self._new_ids[old_id]}
