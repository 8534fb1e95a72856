"""A provider's error response, which a failure stores in place of a traceback.

The first line has the status and the body. A second one has the headers that say when to try again, if there are any::

    Response: [429,{"message":"Too many requests"}]
    {"retry-after":"20"}
"""

from typing import Final, NamedTuple

import msgspec

RESPONSE_LABEL: Final = "Response: "
"""It is part of the stored text. Do not reword."""


class StoredResponse(NamedTuple):
    """An error response. Its `status` is 0 if the stored text is damaged."""

    status: int
    body: object
    retry_headers: dict[str, str]

    def as_traceback(self) -> str:
        """Return the text to store."""
        text = RESPONSE_LABEL + msgspec.json.encode([self.status, self.body]).decode()
        return f"{text}\n{msgspec.json.encode(self.retry_headers).decode()}" if self.retry_headers else text


def stored_response(traceback: str) -> StoredResponse | None:
    """Return the response that a failure's traceback holds, or None if it is an ordinary traceback."""
    if not traceback.startswith(RESPONSE_LABEL):
        return None
    without_output = traceback.removeprefix(RESPONSE_LABEL).partition("\nOutput:")[0]
    response_line, _, headers_line = without_output.partition("\n")
    status, body = _decode(response_line, tuple[int, object]) or (0, None)
    return StoredResponse(status, body, _decode(headers_line, dict[str, str]) or {})


def _decode[T](line: str, kind: type[T]) -> T | None:
    try:
        return msgspec.json.decode(line, type=kind)
    except msgspec.MsgspecError, RecursionError:
        return None
