"""What all routes under /v1 share."""

from typing import Final

from wsaios.server.rest.openai.errors import ErrorObject, error_response
from wsaios.server.rest.routing import Routes

PREFIX: Final = "/v1"


def openai_routes(prefix: str = PREFIX) -> Routes:
    """Return an empty group of routes, which answers errors as OpenAI does."""
    return Routes(
        "openai",
        prefix,
        error_response,
        error_type=ErrorObject,
        request_id_header="x-request-id",
        third_party=True,
    )
