"""Check that a server has continued a stored response. Some accept ``previous_response_id`` and ignore it.

If one endpoint rejects a response's id, the others are tried. Another endpoint's answer is only accepted if it echoes
that field, or if the id came from the same base URL. Otherwise the caller gets the not-found error, and can send the
whole history instead.
"""

import hashlib
from typing import Any

from wsaios.inference.conversation_memory import turn_issuers
from wsaios.inference.endpoints.failover import seeks_turn
from wsaios.inference.endpoints.server import Server
from wsaios.inference.errors import response_not_found
from wsaios.kernel.ports.model import ModelOutput


def note_issuer(response: dict[str, Any], server: Server) -> None:
    """Note which server has issued a response, if its model has several endpoints."""
    if server.origin is not None:
        turn_issuers.get({})[str(response.get("id"))] = _issuer_id(server)


def _issuer_id(server: Server) -> str:
    """Return a digest of a server's address. It omits the model, since any model there can continue a stored turn."""
    return hashlib.sha256(server.base_url.rstrip("/").encode()).hexdigest()[:16]


class ContinuedTurn:
    """Withholds a server's answer until it shows that it continues a turn that another endpoint lacks.

    The server that issued `previous_id` needs no proof, since some, such as LiteLLM, continue a turn without saying so.
    """

    def __init__(self, previous_id: object, server: Server) -> None:
        self._previous_id = previous_id
        self._issuer = turn_issuers.get({}).get(str(previous_id))
        self._is_confirmed = not previous_id or not seeks_turn.get() or _issuer_id(server) == self._issuer
        self._held: list[dict[str, Any]] = []

    def check_event(self, event: dict[str, Any]) -> list[dict[str, Any]]:
        """Return the events that may be delivered now. A stream's first event normally settles the question."""
        self._held.append(event)
        if isinstance(event.get("response"), dict):
            return self.check_output(ModelOutput(event["response"]))
        return self._release() if self._is_confirmed else []

    def check_output(self, output: ModelOutput) -> list[dict[str, Any]]:
        """Return the events that were held back.

        Raises:
            InvalidField: the response doesn't continue the turn.
        """
        if not (self._is_confirmed or self._may_continue(output.value)):
            error = response_not_found(self._previous_id)
            error.paid = output
            raise error
        self._is_confirmed = True
        return self._release()

    def _may_continue(self, response: dict[str, Any]) -> bool:
        # Any id will do, because a proxy may translate the ids of the server behind it.
        if response.get("previous_response_id"):
            return True
        if self._issuer or response.get("store") is False:
            return False
        # No issuer is recorded up to release 0.12.0, or for a model's only endpoint. Any server that stores may be it.
        return "previous_response_id" in response or response.get("store") is True

    def _release(self) -> list[dict[str, Any]]:
        events = self._held
        self._held = []
        return events
