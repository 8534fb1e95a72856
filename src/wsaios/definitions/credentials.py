"""Recognize credentials and connection settings among a model's parameters, where they do not belong.

Such parameters are still sent, because some gateways read them from the body of a request.
"""

import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any, Final

import msgspec

HIDDEN: Final = "<redacted>"
KEY_ADVICE: Final = (
    "keep the key in OPENAI_API_KEY or ANTHROPIC_API_KEY, or in the variable that a declared model names as api_key_env"
)
_HEADER_ADVICE: Final = "declare the model with headers_env, which names an environment variable for each header"
_PROXY_ADVICE: Final = "set the environment variable HTTPS_PROXY"
CONNECTION_ADVICE: Final = {
    **dict.fromkeys(("api_base", "api_url", "openai_api_base", "azure_endpoint"), "give the address as base_url"),
    **dict.fromkeys(("headers", "extra_headers", "default_headers"), _HEADER_ADVICE),
    **dict.fromkeys(("proxy", "proxies"), _PROXY_ADVICE),
}
"""The names that other libraries have for settings of the connection, each with the right place."""
_CREDENTIAL: Final = re.compile(
    r"(api|access|secret|subscription|private|master|virtual)[_-]?key$|(secret|password|credentials?|authorization)$"
    r"|(access|auth|api|bearer|session|refresh|security|hf|_ad)[_-]?token$",
    re.IGNORECASE,
)
_VAGUE_NAMES: Final = frozenset({"key", "token", "auth"})
_OPAQUE: Final = re.compile(r"(\w+ )?\S{16,}")
_KEY_VALUE: Final = re.compile(r"(Bearer |sk-)[\w.~+/=-]{16,}")
_PASSWORD_IN_URL: Final = re.compile(r"\w+://[^\s/:]*:[^\s/]+@\S+")
_CONTENT: Final = frozenset({"messages", "input", "prompt", "tools", "functions", "response_format", "logit_bias"})
"""The fields that a model reads or writes, in which any name may occur."""


def is_credential_name(name: str) -> bool:
    """Return whether a name such as ``api_key`` says that its value is a credential."""
    return _CREDENTIAL.search(name[-40:]) is not None


def credentials_in(value: object, name: str = "") -> Iterator[tuple[str, str]]:
    """Yield the name and the value of everything in some parameters that looks like a credential."""
    if isinstance(value, Mapping):
        for key in value.keys() - _CONTENT:
            yield from credentials_in(value[key], str(key))
    elif isinstance(value, list):
        for element in value:
            yield from credentials_in(element, name)
    elif _is_credential(name, value):
        yield name, str(value)


def without_credentials(value: Any, name: str = "") -> Any:
    """Return a copy of some parameters in which `HIDDEN` replaces each credential."""
    if isinstance(value, Mapping):
        return {
            key: member if key in _CONTENT else without_credentials(member, str(key)) for key, member in value.items()
        }
    if isinstance(value, list):
        return [without_credentials(element, name) for element in value]
    return HIDDEN if _is_credential(name, value) else value


def shown_arguments(arguments: bytes) -> bytes:
    """Return the JSON arguments of a model's task without the credentials in their `params` or their `body`."""
    if b'"params"' in arguments or b'"body"' in arguments:
        with suppress(msgspec.MsgspecError):
            decoded = msgspec.json.decode(arguments, type=dict[str, Any])
            if names := [name for name in ("params", "body") if any(credentials_in(decoded.get(name)))]:
                return msgspec.json.encode(decoded | {name: without_credentials(decoded[name]) for name in names})
    return arguments


def has_hidden(params: object) -> bool:
    """Return whether parameters were copied from where they were shown, and so lack a credential."""
    return msgspec.json.encode(HIDDEN) in msgspec.json.encode(params)


def misplaced(params: Mapping[str, Any]) -> Iterator[str]:
    """Yield a warning for each parameter that is a setting of the connection, or holds a credential."""
    for name in params.keys() - _CONTENT:
        if advice := CONNECTION_ADVICE.get(name):
            yield f"the parameter {name!r} is sent in the body of the request, and sets up no connection; {advice}"
        elif any(credentials_in(params[name], name)):
            where = "is sent in the body of the request, and the ledger may store it"
            yield f"the parameter {name!r:.80} looks like a credential; it {where}; to authenticate, {KEY_ADVICE}"


def _is_credential(name: str, value: object) -> bool:
    if not (isinstance(value, str) and value):
        return False
    is_vague = name.lower() in _VAGUE_NAMES and _OPAQUE.fullmatch(value)
    has_key_form = name != "prompt_cache_key" and _KEY_VALUE.fullmatch(value)
    return bool(is_vague or has_key_form or is_credential_name(name) or _PASSWORD_IN_URL.fullmatch(value[:2000]))
