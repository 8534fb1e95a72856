"""Parse the URL of a PostgreSQL ledger, such as ``postgresql://user@host/database?schema=wsaios``."""

import re
import shlex
from hashlib import md5
from typing import Final, Literal, NamedTuple
from urllib.parse import SplitResult, parse_qsl, quote, unquote, urlencode, urlsplit, urlunsplit

from wsaios.kernel.errors import InvalidInput
from wsaios.ledger.postgres.driver.options import CONNECT_S, options_of

Channel = Literal["in", "out"]
"""A NOTIFY channel: "in" announces work and requests to the owner, "out" outcomes and responses to clients."""
SCHEMES: Final = ("postgresql", "postgres")
SCHEMA: Final = "wsaios"
_NAME: Final = re.compile(r"[a-z_][a-z0-9_]{0,62}")
_NOT_DUMPED: Final = ("schema", "password", "sslpassword")
_FORM: Final = "use postgresql://user:password@host:5432/database, with ?schema=name for a schema other than wsaios"


class PostgresAddress(NamedTuple):
    """The parsed URL of a PostgreSQL ledger.

    Attributes:
        name: the ledger's name in messages; it contains no password.
        dsn: the connection string for the driver.
        schema: the schema that holds the ledger's tables.
        connect_s: the connection timeout.
    """

    name: str
    dsn: str
    schema: str
    connect_s: float = CONNECT_S


def is_postgres(path_or_url: str) -> bool:
    """Return whether a string is a PostgreSQL URL. A SQLAlchemy-style ``+driver`` suffix on the scheme is accepted."""
    return path_or_url.partition("://")[0].partition("+")[0] in SCHEMES and "://" in path_or_url


def address_of(url: str) -> PostgresAddress:
    """Parse a PostgreSQL ledger URL.

    Raises:
        InvalidInput: the URL is invalid or has an unsupported option. The message does not quote the URL, which may
        contain a password.
    """
    try:
        parts = urlsplit(url)
        hosts = ",".join(map(_host, parts.netloc.rpartition("@")[2].split(",")))
    except ValueError:
        raise InvalidInput("ledger", f"the URL cannot be parsed; {_FORM}") from None
    if not is_postgres(url) or parts.fragment:
        raise InvalidInput("ledger", f"not a PostgreSQL URL; {_FORM}")
    if "@" in parts.path:
        raise InvalidInput("ledger", f"the URL cannot be parsed; write / in a password as %2F; {_FORM}")
    requested = dict(parse_qsl(parts.query, keep_blank_values=True))
    schema = checked_schema(requested.pop("schema", SCHEMA))
    options = options_of(requested)
    dsn = urlunsplit(parts._replace(scheme=parts.scheme.partition("+")[0], query=urlencode(options.passed)))
    return PostgresAddress(_name(parts, hosts, schema), dsn, schema, options.connect_s)


def checked_schema(schema: str) -> str:
    """Validate the name of a ledger's schema and return it.

    Raises:
        InvalidInput: the name is not allowed.
    """
    if not _NAME.fullmatch(schema) or schema.startswith("pg_"):
        raise InvalidInput("ledger", f"schema {schema!r:.80} must be a lower-case name of at most 63 characters")
    return schema


def channel_of(schema: str, channel: Channel) -> str:
    """Return the name of a ledger's LISTEN/NOTIFY channel."""
    return f"wsaios_{channel}_{md5(schema.encode(), usedforsecurity=False).hexdigest()[:16]}"


def dump_command(url: str, file: str) -> str:
    """Return a `pg_dump` shell command that backs up the ledger to `file`. The command contains no password.

    Raises:
        InvalidInput: the URL is invalid or has an unsupported option.
    """
    address = address_of(url)
    parts = urlsplit(url)
    account, at, hosts = parts.netloc.rpartition("@")
    # pg_dump accepts all libpq options, but reads "+" literally, so spaces must be encoded as %20.
    requested = [(key, value) for key, value in parse_qsl(parts.query) if key not in _NOT_DUMPED]
    query = urlencode(requested, quote_via=quote)
    where = f"{account.partition(':')[0]}{at}{hosts}{parts.path}{query and '?'}{query}"
    words = ["pg_dump", f"--schema={address.schema}", "--format=custom", f"--file={file}", f"postgresql://{where}"]
    return shlex.join(words)


def _host(text: str) -> str:
    """Normalize one ``host[:port]`` entry. Raises ValueError if it is malformed."""
    parts = urlsplit(f"//{text}")
    host = parts.hostname or ""
    where = f"[{host}]" if ":" in host else host
    return f"{where}:{parts.port}" if parts.port else where


def _name(parts: SplitResult, hosts: str, schema: str) -> str:
    user = f"{unquote(parts.username)}@" if parts.username else ""
    query = "" if schema == SCHEMA else f"?schema={schema}"
    return f"postgresql://{user}{hosts}{parts.path}{query}"
