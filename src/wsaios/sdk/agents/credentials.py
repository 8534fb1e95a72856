"""Refuse a request that holds a key or token, because the ledger would store it."""

import re
from collections.abc import Iterator
from typing import Any, Final

from wsaios.engines.invoke.durable.values import names_credential
from wsaios.kernel.errors import InvalidInput
from wsaios.sdk.agents.request_parts import objects_in

_OWN_TOOLS: Final = (None, "function", "custom", "namespace")
_USER_DEFINED: Final = frozenset({"parameters", "input_schema", "filters"})
"""Fields of a hosted tool that only describe data, and in which a name such as ``key`` means nothing."""
_CREDENTIAL_FIELDS: Final = frozenset({"authorization_token", "domain_secrets", "token", "key"})
_URL: Final = re.compile(r"\w+://[^/?#@]+(?P<path>/.*)?")
_WORD: Final = re.compile(r"[A-Z]?[a-z]{1,20}\d{0,2}|\d{0,4}")
_REMEDY: Final = (
    "and requests are stored in the ledger; connect to that server from your own code, or send this request with an "
    "ordinary client, inside a step"
)


def refuse_credentials(body: dict[str, Any]) -> None:
    """Raise `InvalidInput` for a credential in a hosted tool, in Azure's data sources, or for a proxy."""
    for name, value in body.items():
        if (value and names_credential(name)) or (name == "data_sources" and "authentication" in str(value)):
            raise InvalidInput(name, f"it holds a credential, {_REMEDY}")
    for tool in _hosted_tools(body):
        _check(f"tools.{tool['type']}", tool)


def _hosted_tools(body: dict[str, Any]) -> Iterator[dict[str, Any]]:
    # The Responses API also takes tools from items of the input.
    for holder in (body, *objects_in(body.get("input"))):
        yield from (tool for tool in objects_in(holder.get("tools")) if tool.get("type") not in _OWN_TOOLS)


def _check(path: str, fields: dict[str, Any]) -> None:
    for name, value in fields.items():
        field = f"{path}.{name}"
        if not value or name in _USER_DEFINED:
            continue
        if name.lower() in _CREDENTIAL_FIELDS or names_credential(name):
            raise InvalidInput(field, f"it holds a credential, {_REMEDY}")
        if name == "server_url" and not _is_plain_url(str(value)):
            reason = "it may hold a credential, in a query, a user name or a path that is not just words"
            raise InvalidInput(field, f"{reason}, {_REMEDY}")
        for inner in [value] if isinstance(value, dict) else objects_in(value):
            _check(field, inner)


def _is_plain_url(url: str) -> bool:
    """Return whether a URL has only a host, and a path of words and short numbers. No name marks a token in a path."""
    match = _URL.fullmatch(url)
    return match is not None and all(map(_WORD.fullmatch, re.split(r"[/._@-]", match["path"] or "")))
