"""Manage a ledger's API keys and read its audit log, with or without a running scheduler."""

import asyncio
import getpass
from collections.abc import Awaitable, Callable

from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.tasks.task import DEFAULT_TENANT
from wsaios.ledger.location import is_service, ledger_url
from wsaios.scheduler.requests import Responder
from wsaios.sdk.client.client import AsyncClient
from wsaios.sdk.embedded.responder import SchedulerResponder
from wsaios.server.access.identity import Identity, Role
from wsaios.system import processes


def on_ledger[T](ledger: str | None, operation: Callable[[Responder], Awaitable[T]]) -> T:
    """Connect to the ledger, and return the result of an operation on it."""
    if is_service(ledger_url(ledger)):
        raise InvalidInput("ledger", "this needs the ledger itself; a service has /api/v1/keys and /api/v1/audit")

    async def run() -> T:
        async with AsyncClient(ledger) as client:
            return await operation(SchedulerResponder(client))

    return asyncio.run(run())


def local_user() -> Identity:
    """Return this process's user as the audit log names it. Anyone who can open the ledger may do anything."""
    try:
        name = getpass.getuser()
    except ImportError, KeyError, OSError:
        name = processes.user_id()
    return Identity(f"local:{name}", DEFAULT_TENANT, Role.ADMIN)
