"""Answering callers that may have stopped waiting."""

import asyncio
from typing import Any


def settle(future: asyncio.Future[Any], outcome: object) -> None:
    """Complete a future unless it is done. An exception is raised to its caller, and anything else is returned."""
    if future.done():
        return
    if isinstance(outcome, BaseException):
        future.set_exception(outcome)
    else:
        future.set_result(outcome)
