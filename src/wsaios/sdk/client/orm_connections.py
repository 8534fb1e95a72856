"""Find the driver's connection inside those of Django and SQLAlchemy. Neither is imported here."""

import sys
from typing import Any, Final

_SQLALCHEMY_ASYNC: Final = "sqlalchemy.ext.asyncio"


def is_async_wrapper(connection: object) -> bool:
    """Return whether this is an async session or connection of SQLAlchemy."""
    return _is_any(connection, _SQLALCHEMY_ASYNC, "AsyncSession", "async_scoped_session", "AsyncConnection")


async def driver_connection(connection: Any) -> Any:
    """Return the connection on which an ORM runs its transaction, and any other object as it is.

    This suspends only if `is_async_wrapper` is true.
    """
    if _is_django(connection):
        connection.ensure_connection()
        connection.validate_no_broken_transaction()
        return connection.connection
    if _is_any(connection, "sqlalchemy.orm", "Session", "scoped_session"):
        return _begun(connection.connection())
    if _is_any(connection, "sqlalchemy.engine", "Connection"):
        return _begun(connection)
    if _is_any(connection, _SQLALCHEMY_ASYNC, "AsyncSession", "async_scoped_session"):
        connection = await connection.connection()
    if _is_any(connection, _SQLALCHEMY_ASYNC, "AsyncConnection"):
        return await connection.run_sync(_begun)
    return connection


def _is_django(connection: object) -> bool:
    # `django.db.connection` is a proxy, and the values of `django.db.connections` are not.
    is_proxy = _is_any(connection, "django.utils.connection", "ConnectionProxy") and hasattr(connection, "vendor")
    return is_proxy or _is_any(connection, "django.db.backends.base.base", "BaseDatabaseWrapper")


def _begun(connection: Any) -> Any:
    """Return the driver's connection, once both SQLAlchemy and the driver have begun the transaction.

    SQLAlchemy begins its own with the first statement, and until then its `commit` does nothing. It begins that of
    asyncpg only then too.
    """
    driver = connection.connection.driver_connection
    is_idle_asyncpg = connection.dialect.driver == "asyncpg" and not driver.is_in_transaction()
    if is_idle_asyncpg or not connection.in_transaction():
        connection.exec_driver_sql("SELECT 1")
    return driver


def _is_any(value: object, module_name: str, *class_names: str) -> bool:
    """Return whether a value is an instance of one of a module's classes. It cannot be unless the module is loaded."""
    module = sys.modules.get(module_name)
    return module is not None and isinstance(value, tuple(getattr(module, name) for name in class_names))
