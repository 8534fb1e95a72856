"""Errors of requests to a model server. None of them contains the API key."""

from typing import Any

from wsaios.kernel.ports.model import ErrorResponse


class ApiError(ErrorResponse):
    """The server answered with an error. The attributes are those of the openai library's exceptions.

    Attributes:
        status_code: The HTTP status; for an error inside a successful response or stream, the one that its code
            stands for, or else 200.
        headers: The response headers, with lower-case names.
        body: The response's error object, or its text if it is not JSON.
        awaits_renewal: Whether it refuses a key that has worked and can be renewed. That counts as an outage.
    """

    awaits_renewal = False

    def __init__(self, message: str, status_code: int, headers: dict[str, str], body: Any) -> None:
        super().__init__(message, status_code, headers, body)
        self.status_code = status_code
        self.headers = headers
        self.body = body

    def __str__(self) -> str:
        return str(self.args[0])


class Unsupported(ApiError):
    """The model lacks something that the request asks for. A batch that has no answer yet stops at once.

    The scheduler recognizes it by its name, which is `kernel.ports.model.UNSUPPORTED`.
    """


class UnsupportedAttachment(Unsupported):
    """The server takes no attachment of this form. A batch stops at once, even if its other rows have answers.

    The scheduler recognizes it by its name, which is `kernel.ports.model.UNSUPPORTED_ATTACHMENT`.
    """


class ConnectionFailed(ConnectionError):
    """No connection could be made, so the request was not sent.

    Attributes:
        is_permanent: Whether trying again is useless until a setting has changed.
    """

    def __init__(self, message: str, *, is_permanent: bool = False) -> None:
        super().__init__(message)
        self.is_permanent = is_permanent


class ConnectTimeout(ConnectionFailed, TimeoutError):
    """No connection could be made in time, so the request was not sent."""


class ConnectionDropped(ConnectionError):
    """The connection ended before the response was complete."""


class ResponseTimeout(TimeoutError):
    """The response was not complete in time."""
