"""Read the durability settings of a PostgreSQL server."""

from typing import Any

import psycopg

QUERY = """\
SELECT current_setting('server_version'), current_setting('fsync'), current_setting('synchronous_commit')"""


def durability(url: str) -> tuple[str, bool]:
    """Return the server's settings and whether acknowledged work survives a power cut."""
    with psycopg.connect(url) as connection:
        row: Any = connection.execute(QUERY).fetchone()
    version, fsync, commit = row
    description = f"PostgreSQL {version.split()[0]}, fsync {fsync}, synchronous_commit {commit}"
    return description, fsync == "on" and commit != "off"
