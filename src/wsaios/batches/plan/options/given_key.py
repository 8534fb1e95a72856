"""The option ``api_key`` of `map`: a key for the models of one call, which never leaves this process."""

from wsaios.config.sections.models import has_own_key
from wsaios.definitions.batch_definitions import no_effect
from wsaios.definitions.credentials import KEY_ADVICE
from wsaios.inference.backend import KeyFunction
from wsaios.inference.endpoints.api_key import GivenKey
from wsaios.inference.serving.registry import Models
from wsaios.kernel.errors import InvalidInput


def check_key(field: str, value: object) -> KeyFunction:
    """Return a key, or its function, from a Python program. Any other source, such as a file, would store it."""
    if not callable(value):
        raise InvalidInput(field, f"only map takes a key, as a string or a function; otherwise, {KEY_ADVICE}")
    if isinstance(value, GivenKey) and not (value() and value().isascii() and value().isprintable()):
        raise InvalidInput(field, "must be one line of ASCII text")
    return value


def give_key(key: KeyFunction, first: str | None, models: Models) -> None:
    """Give a key to the model `first`, or else to the first that was found, and to others on the same servers.

    Raises:
        InvalidInput: that model is on no server, or has a key of its own.
    """
    model = next(iter(models.served.values()), None) if first is None else models.served.get(first)
    if model is None or not model.backend.remote:
        raise no_effect("api_key", "applies only to a model on a server")
    servers = {endpoint.base_url for endpoint in model.backend.endpoints if not has_own_key(endpoint)}
    if not servers:
        raise no_effect("api_key", f"the model {model.name} is declared with a key of its own")
    for other in models.served.values():
        if other is model or (
            other.backend.remote and {endpoint.base_url for endpoint in other.backend.endpoints} <= servers
        ):
            other.backend.key_function = key
