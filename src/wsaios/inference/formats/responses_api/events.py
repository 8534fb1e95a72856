"""Build the events of a streamed response: from pieces of text, a provider's stream, or a whole response."""

from collections.abc import Callable
from typing import Any, Final

from wsaios.inference.formats.responses_api.from_chat import begun_response
from wsaios.inference.formats.responses_api.output import Output, replay

_ENDING: Final = ("status", "incomplete_details", "usage")


class EventWriter:
    """Passes the events of one response to `emit`, which must encode them at once. Its methods are `ChunkWriter`'s.

    `body` is the request, and `unique` goes into the ids.
    """

    def __init__(
        self, emit: Callable[[dict[str, Any]], None], body: dict[str, Any], *, model: str, unique: str, created_s: int
    ) -> None:
        self._emit = emit
        self._response = begun_response(body, model=model, unique=unique, created_s=created_s)
        self._output = Output(self._event, unique)
        self._sent = 0
        self._translating = False

    def text(self, _index: int, text: str) -> None:
        """Write the next piece of the answer."""
        self._begin_translation()
        self._output.add_content(text)

    def relay(self, chunk: dict[str, Any]) -> None:
        """Write a provider's own event, or translate its chat chunk. The last event is left to `finish`."""
        if "type" in chunk and "choices" not in chunk:
            self._write(chunk)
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
            response = self._response | {name: response.get(name) for name in _ENDING} | {"output": self._output.items}
        elif not self._sent:
            self._begin(response | dict.fromkeys(_ENDING) | {"status": "in_progress", "output": []})
            for at, item in enumerate(response["output"]):
                replay(self._event, at, item)
        self._event(status, {"response": response})

    def _begin_translation(self) -> None:
        if not self._translating:
            self._translating = True
            self._begin(self._response)

    def _begin(self, response: dict[str, Any]) -> None:
        self._event("created", {"response": response})
        self._event("in_progress", {"response": response})

    def _event(self, kind: str, fields: dict[str, Any]) -> None:
        self._write({"type": f"response.{kind}", **fields})

    def _write(self, event: dict[str, Any]) -> None:
        self._emit(event | {"sequence_number": self._sent})
        self._sent += 1


def error_event(error: dict[str, Any], sequence_number: int) -> dict[str, Any]:
    """Return the event that ends a failed stream. The official clients raise an exception for its member `error`."""
    code = error.get("code")
    fields = {"code": code and str(code), "message": error.get("message"), "param": error.get("param")}
    return {"type": "error", **fields, "error": error, "sequence_number": sequence_number}


def _text_of(response: dict[str, Any]) -> str:
    parts = (part for item in response["output"] for part in item.get("content", ()))
    return "".join(part["text"] for part in parts if part["type"] == "output_text")
