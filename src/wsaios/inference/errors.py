"""Errors of models that arise on this machine."""

from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.ports.model import ErrorResponse


class InvalidRequest(Exception):
    """The model cannot serve this input. As for a server's status 400, the task fails without a retry."""

    status_code = 400


class InvalidField(ErrorResponse):
    """A field of a whole request cannot be served. The caller gets what a server would answer: a 400 that names it."""

    status_code = 400

    def __init__(self, error: InvalidInput, code: str = "unsupported_parameter") -> None:
        super().__init__(str(error))
        self.body = {"message": str(error), "param": error.field, "code": code}


def response_not_found(response_id: object) -> InvalidField:
    """Return OpenAI's error for a ``previous_response_id`` that is unknown or has expired."""
    message = f"Previous response with id {response_id!r:.100} not found."
    error = InvalidField(InvalidInput("previous_response_id", message), "previous_response_not_found")
    error.body["message"] = message
    return error


class ModelError(Exception):
    """A model raised an exception in its worker process."""


class ModelCrashed(Exception):
    """A model's worker process ended while it held this input."""
