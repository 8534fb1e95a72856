"""The digest by which the index of answers knows a request, and the rule for its token limit.

Ledgers store these digests. If one changes, its answer is paid for again.

It doesn't matter whether the row, the batch or a declared model sets the system text, a parameter or the schema, with
two exceptions. A field in the body of an OpenAI batch line doesn't match the same setting of a model. And a cheap model
gets the batch's parameters but not the main model's, so moving one changes its requests.
"""

import json
from collections.abc import Mapping, Sequence
from hashlib import sha256
from typing import Any, Final, NamedTuple

import msgspec

from wsaios.definitions.model_inputs import TOKEN_LIMITS
from wsaios.kernel.batches.answer_index import IndexEntry
from wsaios.kernel.batches.reuse import DEFAULTS_SEPARATOR, model_in, split_serving

_TOKEN_LIMIT_NAMES: Final = {"params": frozenset(TOKEN_LIMITS), "body": frozenset({*TOKEN_LIMITS, "max_output_tokens"})}
"""The names of the token limit. `params` go to the chat API, whose servers may ignore ``max_output_tokens``."""
_MAX_LIMIT: Final = 1 << 62
_DIGEST_LENGTH: Final = 32
_encode: Final = msgspec.json.Encoder().encode


class Request(NamedTuple):
    """What a row asks of a model, in parts that can be combined with the model's own settings.

    Attributes:
        digest: The digest of the input, without the settings.
        token_limit: The limit on the answer, or 0 if there is none.
        settings: A digest of the system text, of the schema and of each other parameter, by name.
    """

    digest: str
    token_limit: int
    settings: dict[str, str]

    def key(self) -> str:
        """Return a text that only requests with the same input and settings share."""
        return self.digest + _encode(sorted(self.settings.items())).decode() if self.settings else self.digest


def request_of(arguments: object) -> Request:
    """Return the request that a model gets with these arguments, whichever way they spell it.

    The order within a schema counts, since it is the order in which a model writes the fields. An attachment counts by
    its content, because its reference is the hash of that.
    """
    request: dict[str, Any] = dict(arguments) if isinstance(arguments, Mapping) else {"prompt": arguments}
    settings: dict[str, str] = {name: _digest(request.pop(name)) for name in ("system", "schema") if name in request}
    limit = 0
    for name in ("prompt", "text"):
        if name in request and "messages" not in request:
            request["messages"] = [{"role": "user", "content": request.pop(name)}]
    for name, limit_names in _TOKEN_LIMIT_NAMES.items():
        if isinstance(request.get(name), dict):
            values: dict[str, Any] = dict(request.pop(name))
            limit = _pop_token_limit(values, limit_names) or limit
            if name == "params":
                settings |= {f"params.{key}": _digest(_plain_number(value)) for key, value in values.items()}
            elif values:
                request[name] = sorted((key, _plain_number(value)) for key, value in values.items())
    return Request(_digest(sorted(request.items())), limit, settings)


def _pop_token_limit(values: dict[str, Any], limit_names: frozenset[str]) -> int:
    """Remove and return the token limit, if exactly one is given and it is a positive integer. Otherwise return 0."""
    names = limit_names.intersection(values)
    if len(names) != 1:
        return 0
    (name,) = names
    if type(values[name]) is not int or not 0 < values[name] < _MAX_LIMIT:
        return 0
    return int(values.pop(name))


def fingerprint_with(model: str, defaults: Mapping[str, object]) -> str:
    """Append a model's default arguments, such as its system text, to its fingerprint `model`."""
    plain = json.loads(json.dumps(defaults))  # msgspec refuses subclasses, such as NumPy's float
    return model + DEFAULTS_SEPARATOR + _encode(request_of(plain)).decode()


def _digest(value: object) -> str:
    return sha256(_encode(value)).hexdigest()[:_DIGEST_LENGTH]


def _plain_number(value: object) -> object:
    """Return 0.0 as 0. A server takes both alike, and a browser cannot tell them apart."""
    return int(value) if isinstance(value, float) and value.is_integer() and abs(value) < _MAX_LIMIT else value


class ModelScope:
    """One tenant's requests to one model.

    `fingerprints` are those of the model's `HandlerSpec`: texts that identify the model, its server and its settings.
    """

    def __init__(self, tenant: str, fingerprints: Sequence[str]) -> None:
        self.tenant = tenant
        _, self.serving = split_serving(fingerprints)
        self.model, defaults = model_in(fingerprints)
        self._defaults = msgspec.json.decode(defaults, type=Request) if defaults else None

    def with_defaults(self, request: Request) -> Request:
        """Fill in the model's default settings. A server cannot tell them from settings that the row gave."""
        if (defaults := self._defaults) is None:
            return request
        # The row's limit also replaces a default that is no positive number, such as llama.cpp's -1.
        replaced = {f"params.{name}" for name in TOKEN_LIMITS} if request.token_limit else ()
        settings = {name: digest for name, digest in defaults.settings.items() if name not in replaced}
        return Request(request.digest, request.token_limit or defaults.token_limit, settings | request.settings)

    def entry(self, batch: int, task: int, handler: str, request: Request) -> IndexEntry:
        """Return the index entry of a row's request, as if no earlier row of its batch had made the same one."""
        full_request = self.with_defaults(request)
        return IndexEntry(batch, task, handler, self._digest(full_request, self.model), 0, full_request.token_limit)

    def digest(self, request: Request, model: str) -> str:
        """Return the digest of a row's request, with this model's settings, to the model with this fingerprint."""
        return self._digest(self.with_defaults(request), model)

    def _digest(self, full_request: Request, model: str) -> str:
        return sha256(f"{self.tenant}\0{model}\0{full_request.key()}".encode()).hexdigest()[:_DIGEST_LENGTH]


def is_valid_under(entry: IndexEntry, token_limit: int) -> bool:
    """Return whether an entry's answer can be reused for the same request with this token limit.

    An entry that has no answer yet counts only under its own limit or a higher one.
    An answer that ended by itself is valid under a higher limit, and under a lower one that it does not exceed.
    If the model gave no finish reason, only a length below the limit shows that the answer ended by itself.
    """
    if entry.token_limit == token_limit:
        return True
    is_higher = not token_limit or 0 < entry.token_limit < token_limit
    completion = entry.completion
    if completion is None:
        return is_higher
    if completion.finish_reason is None and entry.token_limit and not 0 < completion.output_tokens < entry.token_limit:
        return False
    return not completion.truncated and (is_higher or 0 < completion.output_tokens <= token_limit)
