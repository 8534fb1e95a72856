"""The built-in handler for HTTP calls."""

from typing import Any

from wsaios.engines.invoke.verdicts import GiveUp
from wsaios.kernel.errors import InvalidInput


class HttpHandler:
    """The handler of actions of type ``api``: one guarded HTTP call."""

    def __init__(self, *, allow_private: bool) -> None:
        self._allow_private = allow_private
        self._client: Any = None

    async def __call__(
        self,
        url: str,
        method: str = "GET",
        json: Any = None,
        params: Any = None,
        timeout: float = 30.0,  # noqa: ASYNC109
        *,
        allow_private: bool = True,
    ) -> Any:
        """Call the address; the result is ``{"status", "headers", "json" | "text"}``.

        One that is not public is called where the scheduler allows that and the caller did not forbid it.

        A call that is refused or wrong in itself, a status that says so (4xx but 408, 425, 429) and an answer that is
        not taken end the task; a service that has too much to do is called again as after any refusal.
        """
        # httpx takes 0.3 s to import, and most programs never call an address.
        from wsaios.engines.http import CallRefused, HttpAction, ReplyRefused, StatusFailed  # noqa: PLC0415  # as said

        if self._client is None:
            self._client = HttpAction()
        try:
            private = self._allow_private and allow_private
            return await self._client.call(
                method, url, json=json, params=params, timeout_s=timeout, allow_private=private
            )
        except (CallRefused, InvalidInput, ReplyRefused) as error:
            return GiveUp(str(error))
        except StatusFailed as error:
            if error.permanent:
                return GiveUp(str(error))
            raise

    async def close(self) -> None:
        """Close its connections."""
        client, self._client = self._client, None
        if client is not None:
            await client.aclose()
