"""Restore the ledgers that earlier releases wrote."""

import gzip
import uuid
from pathlib import Path

import psycopg

from wsaios import Settings

LEDGERS = Path(__file__).parent / "ledgers"
# On PostgreSQL a scheduler waits for one lease, in case the killed owner returns.
SETTINGS = Settings(lease_s=0.5)


def restore(ids_file, request):
    """Return the URL of a fresh copy of the ledger that belongs to a file of ids. `request` is pytest's fixture."""
    if ids_file.stem.endswith("sqlite"):
        path = request.getfixturevalue("tmp_path") / "work.db"
        path.write_bytes(gzip.decompress(ids_file.with_suffix(".bin.gz").read_bytes()))
        return f"sqlite:///{path}"
    server, name = request.getfixturevalue("postgres"), f"stored_{uuid.uuid4().hex}"
    with psycopg.connect(server.url(), autocommit=True) as connection:
        connection.execute(f"CREATE DATABASE {name}")
    with psycopg.connect(server.url(name)) as connection:
        connection.execute(gzip.decompress(ids_file.with_suffix(".sql.gz").read_bytes()))
    return f"{server.url(name)}?schema=stored"
