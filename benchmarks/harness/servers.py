"""Temporary PostgreSQL and Redis servers for the benchmarks, started on first use."""

import asyncio
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from types import TracebackType
from typing import NamedTuple, Self

import asyncpg
from asyncpg.exceptions._base import PostgresError

from benchmarks.harness.processes import BenchmarkFailed
from tests.servers.postgres import MISSING, PostgresServer, programs
from tests.servers.redis import MISSING as NO_REDIS
from tests.servers.redis import RedisServer


class Store(NamedTuple):
    """A new store: its URL, a directory on the disk it commits to, and the server's process id (0 without a server)."""

    url: str
    folder: Path
    pid: int = 0


class Servers:
    """At most one PostgreSQL server with default durability, and Redis servers, on free ports of 127.0.0.1."""

    def __init__(self) -> None:
        self._open = ExitStack()
        self._postgres: tuple[PostgresServer, Path] | None = None

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._open.close()

    def postgres(self) -> Store:
        """Create a new PostgreSQL ledger.

        Raises:
            BenchmarkFailed: PostgreSQL is not installed.
        """
        server, folder = self._running()
        return Store(server.fresh(), folder, server.pid)

    @contextmanager
    def database(self, name: str, template: str = "") -> Iterator[Store]:
        """Create a database, empty or as a copy of `template`, and drop it on exit. A copy needs PostgreSQL 15.

        Raises:
            BenchmarkFailed: PostgreSQL is not installed or cannot create the database.
        """
        server, folder = self._running()
        source = f"TEMPLATE {template} STRATEGY FILE_COPY" if template else ""
        try:
            asyncio.run(_execute(server.url(), f"CREATE DATABASE {name} {source}"))
        except (OSError, PostgresError) as error:
            raise BenchmarkFailed(f"PostgreSQL could not create database {name}: {error}") from error
        try:
            yield Store(server.url(name), folder, server.pid)
        finally:
            # A signal to the process group may have stopped the server already; its directory is removed anyway.
            with suppress(OSError, PostgresError):
                asyncio.run(_execute(server.url(), f"DROP DATABASE {name} WITH (FORCE)"))

    @contextmanager
    def redis(self) -> Iterator[Store]:
        """Start a Redis server that syncs its append-only file once a second, and remove it on exit.

        Raises:
            BenchmarkFailed: Redis is not installed or does not start.
        """
        with tempfile.TemporaryDirectory(prefix="wsaios-redis-") as folder:
            try:
                server = RedisServer(Path(folder))
                server.start()
            except FileNotFoundError as error:
                raise BenchmarkFailed(NO_REDIS) from error
            except RuntimeError as error:
                raise BenchmarkFailed(str(error)) from error
            try:
                yield Store(server.url, Path(folder), server.pid)
            finally:
                server.stop()

    def _running(self) -> tuple[PostgresServer, Path]:
        if self._postgres is None:
            if programs() is None:
                raise BenchmarkFailed(MISSING)
            # Use the system's temporary directory: the server may run as another user, who needs access.
            folder = Path(tempfile.mkdtemp(prefix="wsaios-postgres-"))
            self._open.callback(shutil.rmtree, folder, ignore_errors=True)
            server = PostgresServer(folder, durable=True)
            server.make()
            server.start()
            self._open.callback(server.stop)
            self._postgres = server, folder
        return self._postgres


async def _execute(url: str, statement: str) -> None:
    connection = await asyncpg.connect(url)
    try:
        await connection.execute(statement)
    finally:
        await connection.close()
