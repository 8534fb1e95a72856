"""Read all that a ledger holds, without the code under test."""

import subprocess
import sys
from contextlib import closing

import apsw
import asyncpg

_FILES_WITH = """
import pathlib, sys
path = pathlib.Path(sys.argv[1])
files = [file for file in path.parent.glob(path.name + "*") if file.is_file()]
print(*(file.name for file in files if sys.argv[2].encode() in file.read_bytes()))
"""


async def tables(url):
    """Return the rows of every table, as dictionaries."""
    if url.startswith("sqlite"):
        with closing(apsw.Connection(url.removeprefix("sqlite:///"), flags=apsw.SQLITE_OPEN_READONLY)) as database:
            database.set_busy_timeout(10_000)
            database.row_trace = lambda cursor, row: dict(zip(_columns(cursor), row, strict=True))
            names = [row["name"] for row in database.execute("SELECT name FROM sqlite_schema WHERE type = 'table'")]
            return {name: list(database.execute(f'SELECT * FROM "{name}"')) for name in names}
    server, schema = url.split("?schema=")
    database = await asyncpg.connect(server)
    try:
        query = "SELECT relname FROM pg_class WHERE relnamespace = $1::text::regnamespace AND relkind IN ('r', 'p')"
        names = [row["relname"] for row in await database.fetch(f"{query} AND NOT relispartition", schema)]
        return {name: list(map(dict, await database.fetch(f'SELECT * FROM {schema}."{name}"'))) for name in names}
    finally:
        await database.close()


def _columns(cursor):
    return [column[0] for column in cursor.get_description()]


def text(value):
    return value.decode(errors="replace") if isinstance(value, bytes) else str(value)


async def records(url):
    """Return the collection and the key of every record."""
    return {(text(row["collection"]), text(row["key"])) for row in (await tables(url))["record"]}


async def places_with(url, word):
    """Return the tables, collections, components and SQLite files that contain a word."""
    places = {
        text(row.get("collection") or f"{name} {text(row.get('component', ''))}".strip())
        for name, rows in (await tables(url)).items()
        for row in rows
        if any(word in text(value) for value in row.values())
    }
    if url.startswith("sqlite"):
        # Closing the file in this process would release the locks of a scheduler in it.
        command = [sys.executable, "-IS", "-c", _FILES_WITH, url.removeprefix("sqlite:///"), word]
        places.update(subprocess.run(command, capture_output=True, text=True, check=True).stdout.split())
    return places
