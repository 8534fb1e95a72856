"""Correct the stream of an Ollama response that has text before a tool call.

Ollama never ends that message, gives the call the same ``output_index``, and leaves the message out of the response.
The openai package then raises an error, and a later turn cannot refer to the message.
"""

import re
from typing import Any, Final

_OLLAMA_ID: Final = re.compile(r"resp_\d{1,6}")


class OllamaStream:
    """Corrects the events of one response. A valid stream stays as it is, and so does that of any other server."""

    def __init__(self) -> None:
        self._is_ollama = False
        self._indexes: dict[str, int] = {}
        self._open_message: dict[str, Any] | None = None
        self._ended_message: dict[str, Any] | None = None
        self._deltas: list[str] = []

    def correct_event(self, event: dict[str, Any]) -> list[dict[str, Any]]:
        """Return the events to send in place of the server's next one."""
        match event:
            case {"type": "response.created", "response": {"id": str(response_id), "store": False}}:
                self._is_ollama = _OLLAMA_ID.fullmatch(response_id) is not None
            case {"item": {"id": str(item_id)}} | {"item_id": str(item_id)} if self._is_ollama:
                index = self._indexes.setdefault(item_id, len(self._indexes))
                return [*self._missing_before(event), event | {"output_index": index}]
        return [event]

    def correct_response(self, response: dict[str, Any]) -> dict[str, Any]:
        """Return the final response with the message that the server has left out."""
        items = list(response["output"])
        if self._ended_message and all(item.get("type") != "message" for item in items):
            items.insert(self._indexes[self._ended_message["id"]], self._ended_message)
        return response | {"output": items}

    def _missing_before(self, event: dict[str, Any]) -> list[dict[str, Any]]:
        match event:
            case {"type": "response.output_item.added", "item": {"type": "message"}}:
                self._open_message = event["item"]
            case {"type": "response.output_text.delta", "delta": str(delta)}:
                self._deltas.append(delta)
            case {"type": "response.output_item.done", "item": {"type": "message"}}:
                self._open_message = None
            case {"item": {"type": "function_call"}, "output_index": index} if self._open_message:
                if index == self._indexes[self._open_message["id"]]:
                    return self._end_message(self._open_message)
        return []

    def _end_message(self, message: dict[str, Any]) -> list[dict[str, Any]]:
        text = "".join(self._deltas)
        part = {"type": "output_text", "text": text, "annotations": [], "logprobs": []}
        self._open_message = None
        self._ended_message = message | {"status": "completed", "content": [part]}
        index = self._indexes[message["id"]]
        place = {"item_id": message["id"], "output_index": index, "content_index": 0}
        return [
            {"type": "response.output_text.done", "text": text, "logprobs": [], **place},
            {"type": "response.content_part.done", "part": part, **place},
            {"type": "response.output_item.done", "item": self._ended_message, "output_index": index},
        ]
