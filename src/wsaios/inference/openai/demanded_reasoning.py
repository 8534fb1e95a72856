"""Send an empty ``reasoning_content`` to the servers that demand one in earlier answers, as DeepSeek and Kimi do."""

from collections.abc import Awaitable, Callable
from http import HTTPStatus
from typing import Any, Final

from wsaios.inference.endpoints.server import Server
from wsaios.inference.openai.errors import ApiError

_FIELD: Final = "reasoning_content"
_Body = dict[str, Any]


class DemandedReasoning:
    """Learns which servers demand the field from their refusals, which they don't bill."""

    def __init__(self) -> None:
        self._demanding: set[tuple[str, str]] = set()

    async def send[T](self, send: Callable[[_Body], Awaitable[T]], server: Server, body: _Body) -> T:
        """Send a request, and if it is refused for that reason, send it again with the field."""
        key = server.base_url, server.model
        if key in self._demanding:
            return await send(_with_field(body))
        try:
            return await send(body)
        except ApiError as error:
            is_demand = error.status_code == HTTPStatus.BAD_REQUEST and _FIELD in str(error.body)
            if not is_demand or _with_field(body) == body:
                raise
        answer = await send(_with_field(body))
        self._demanding.add(key)
        return answer


def _with_field(body: _Body) -> _Body:
    if not isinstance(messages := body.get("messages"), list):
        return body
    return body | {"messages": [{_FIELD: "", **message} if _is_answer(message) else message for message in messages]}


def _is_answer(message: object) -> bool:
    return isinstance(message, dict) and message.get("role") == "assistant"
