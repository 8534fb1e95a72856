"""The built-in handler for HTTP calls."""

from typing import Any

from wsaios.engines.http.errors import CallRefused, ReplyRefused, StatusFailed
from wsaios.engines.invoke.verdicts import GiveUp
from wsaios.engines.private_hosts import PrivateHosts
from wsaios.kernel.errors import InvalidInput


class HttpHandler:
    """The handler for actions of type ``api``: makes one HTTP request, with a guard against private addresses."""

    def __init__(self, private: PrivateHosts) -> None:
        self._private = private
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
        """Send the request and return ``{"status", "headers", "json" | "text"}``.

        A private address is allowed only if both the scheduler's settings and `allow_private` permit it.

        The task fails without a retry if the request is blocked or invalid, if the status is a permanent error (4xx
        other than 408, 425 and 429), or if the response is rejected. An overloaded service is retried like any other
        refusal.
        """
        # Imported late: httpx takes 0.3 s to import, and most programs make no HTTP calls.
        from wsaios.engines.http.action import HttpAction  # noqa: PLC0415

        if self._client is None:
            self._client = HttpAction(private=self._private)
        try:
            return await self._client.call(
                method, url, json=json, params=params, timeout_s=timeout, allow_private=allow_private
            )
        except (CallRefused, InvalidInput, ReplyRefused) as error:
            return GiveUp(str(error))
        except StatusFailed as error:
            if error.permanent:
                return GiveUp(str(error))
            raise

    async def close(self) -> None:
        """Close the HTTP connections."""
        if self._client is not None:
            await self._client.aclose()
            self._client = None
