"""Call a function when the open transaction of an asyncpg or psycopg connection commits.

Neither driver has a hook for that. So the connection sends itself a notification, which the server delivers before it
confirms the commit, and drops at a rollback, also to a savepoint.
"""

import inspect
import secrets
import warnings
from collections.abc import Callable
from typing import Any


async def on_commit(connection: Any, callback: Callable[[], None]) -> None:
    """Register `callback`. It stays with the connection, so use this only in tests."""
    channel = f"wsaios_test_{secrets.token_hex(8)}"
    if hasattr(connection, "add_listener"):
        # Nothing reports a rollback, so the listener cannot be removed before asyncpg's pool does that, and warns.
        warnings.filterwarnings("ignore", r".* released to the pool but has \d+ active notification listener")
        await connection.add_listener(channel, lambda *_: callback())
    else:
        connection.add_notify_handler(lambda notification: callback() if notification.channel == channel else None)
        await _execute(connection, f"LISTEN {channel}")
    await _execute(connection, f"NOTIFY {channel}")


async def _execute(connection: Any, statement: str) -> None:
    result = connection.execute(statement)
    if inspect.isawaitable(result):
        await result
