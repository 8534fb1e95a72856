"""Build the events of a streamed response: from pieces of text, a provider's stream, or a whole response."""

from collections.abc import Callable
from typing import Any, Final

from wsaios.inference.formats.responses_api.from_chat import begun_response
from wsaios.inference.formats.responses_api.output import Output, replay
from wsaios.inference.formats.responses_api.tools import known_tools

_ENDING: Final = ("status", "incomplete_details", "completed_at", "usage")


class _NumberedEvents:
    """Numbers the events. It is apart from `EventWriter`, where a reference cycle would keep the request in memory."""

    def __init__(self, emit: Callable[[dict[str, Any]], None]) -> None:
        self.sent = 0
        self._emit = emit

    def add(self, kind: str, fields: dict[str, Any]) -> None:
        self.write({"type": f"response.{kind}", **fields})

    def write(self, event: dict[str, Any]) -> None:
        self._emit(event | {"sequence_number": self.sent})
        self.sent += 1


class EventWriter:
    """Passes the events of one response to `emit`, which must encode them at once. Its methods are `ChunkWriter`'s.

    `body` is the request, and `unique` goes into the ids.

    Attributes:
        response: The response in the last event, once that is written.
    """

    def __init__(
        self, emit: Callable[[dict[str, Any]], None], body: dict[str, Any], *, model: str, unique: str, created_s: int
    ) -> None:
        self.response: dict[str, Any] | None = None
        self._events = _NumberedEvents(emit)
        self._response = begun_response(body, model=model, unique=unique, created_s=created_s)
        self._output = Output(self._events.add, unique, known_tools(body))
        self._translating = False

    def text(self, _index: int, text: str) -> None:
        """Write the next piece of the answer."""
        self._begin_translation()
        self._output.add_content(text)

    def relay(self, chunk: dict[str, Any]) -> None:
        """Write a provider's own event, or translate its chat chunk. The last event is left to `finish`."""
        if "type" in chunk and "choices" not in chunk:
            previous_id = self._response["previous_response_id"]
            if previous_id and isinstance(chunk.get("response"), dict):
                # The server does not know the id if it got the whole conversation instead.
                chunk = chunk | {"response": chunk["response"] | {"previous_response_id": previous_id}}
            self._events.write(chunk)
            return
        self._begin_translation()
        for choice in (chunk.get("choices") or ())[:1]:
            self._output.add_choice(choice)

    def finish(self, response: dict[str, Any]) -> None:
        """Write what has not been written of the response, and the last event."""
        status = response.get("status") or "completed"
        if self._translating:
            self._output.end_content()
            self._output.add_text("output_text", _text_of(response)[self._output.answer_chars :])
            self._output.close(status)
            ending = {name: response.get(name) for name in (*_ENDING, "store")}
            response = self._response | ending | {"output": self._output.items}
        elif not self._events.sent:
            self._begin(response | dict.fromkeys(_ENDING) | {"status": "in_progress", "output": []})
            for at, item in enumerate(response["output"]):
                replay(self._events.add, at, item)
        self.response = response
        self._events.add(status, {"response": response})

    def _begin_translation(self) -> None:
        if not self._translating:
            self._translating = True
            self._begin(self._response)

    def _begin(self, response: dict[str, Any]) -> None:
        self._events.add("created", {"response": response})
        self._events.add("in_progress", {"response": response})


def failure_events(error: dict[str, Any], response: dict[str, Any], sequence_number: int) -> list[dict[str, Any]]:
    """Return the events that end a broken stream, whose `response` is as far as it got.

    The official clients raise an exception for the member `error` of the first.
    """
    code = error.get("code")
    param = error.get("param")
    message = str(error.get("message"))
    fields = {"code": None if code is None else str(code), "message": message, "param": param and str(param)}
    cause = {"code": code if code == "rate_limit_exceeded" else "server_error", "message": message}
    failed = response | {"status": "failed", "error": cause, "store": False}
    return [
        {"type": "error", **fields, "error": error | fields, "sequence_number": sequence_number},
        {"type": "response.failed", "response": failed, "sequence_number": sequence_number + 1},
    ]


def _text_of(response: dict[str, Any]) -> str:
    parts = (part for item in response["output"] for part in item.get("content", ()))
    return "".join(part["text"] for part in parts if part["type"] == "output_text")
