"""From payloads to the arguments of a call."""

from collections.abc import Sequence
from typing import Any, Final

import msgspec

from wsaios.engines.invoke.context import Context
from wsaios.engines.invoke.execution import Execution
from wsaios.engines.invoke.handlers import Handler
from wsaios.engines.invoke.mailbox import Mailbox
from wsaios.engines.invoke.verdicts import GiveUp
from wsaios.kernel.codec.json_text import JsonWriter
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.signature import check_names
from wsaios.kernel.task import Codec
from wsaios.ports.engine import Attempt

_JSON: Final = int(Codec.JSON)
_from_json: Final = msgspec.json.Decoder(dict[str, Any]).decode
_from_result: Final = msgspec.json.Decoder(tuple[Any]).decode
_KINDS: Final = {str: "a text", int: "a number", float: "a number", bool: "true or false", list: "a list"}
_from_msgpack: Final = msgspec.msgpack.Decoder(dict[str, Any]).decode


class Unfit(GiveUp):
    """The handler cannot be called with these arguments, however often that is tried."""

    kind = "InvalidInput"


def arguments_of(attempt: Attempt, handler: Handler) -> dict[str, Any]:
    """The arguments by name, a new dict at every call; a batched handler gets what came before as it is.

    Raises:
        InvalidInput: the payload is not one object in JSON or msgpack.
        GiveUp: this handler cannot be called with it, be it the result of another one.
    """
    try:
        if attempt.codec == _JSON:
            if attempt.payload[:1] == b"[":
                return _handed_on(_from_result(attempt.payload)[0], handler)
            return _fitting(_from_json(attempt.payload), handler)
        if attempt.codec == Codec.MSGPACK:
            return _fitting(_from_msgpack(attempt.payload), handler)
    except (msgspec.MsgspecError, UnicodeDecodeError) as error:
        raise InvalidInput("arguments", f"the payload is not one object of arguments by name: {error}") from None
    raise InvalidInput("arguments", f"codec {attempt.codec} carries no names to bind; use JSON or msgpack")


def _fitting(given: dict[str, Any], handler: Handler) -> dict[str, Any]:
    """The same arguments. Whoever submitted them may have done so while nobody knew the handler."""
    if not handler.batched:
        try:
            check_names(given, handler)
        except InvalidInput as error:
            raise Unfit(str(error)) from None
    return given


def _handed_on(value: Any, handler: Handler) -> dict[str, Any]:
    """The result of the handler before: an object that has the arguments by name, else the one argument that there is.

    Raises:
        GiveUp: the handler cannot be called with it.
    """
    required, accepts = handler.required, handler.accepts
    if handler.batched:
        row: dict[str, Any] = value
        return row
    fits = isinstance(value, dict) and value and value.keys() >= set(required)
    if fits and (accepts is None or value.keys() <= accepts):
        named: dict[str, Any] = value
        return named
    names = required or tuple(accepts or ())
    if len(names) == 1:
        return {names[0]: value}
    has = _KINDS.get(type(value), "nothing")
    if isinstance(value, dict):
        has = f"an object with {', '.join(value) or 'nothing'}"
    takes = ", ".join(sorted(accepts or required)) or "arguments by name"
    message = f"{handler.name} takes {takes}, and the handler before it returned {has}"
    raise GiveUp(message)


class Arguments:
    """Makes what handlers are called with: the arguments of the payload, and a Context where one is asked for."""

    def __init__(self, contexts: Mailbox[Context], writer: JsonWriter) -> None:
        self._contexts = contexts
        self._writer = writer

    def of(self, run: Execution) -> dict[str, Any]:
        """The arguments by name for a work with one attempt.

        Raises:
            InvalidInput: the payload cannot be read, or it names the parameter that takes the Context.
        """
        found = arguments_of(run.attempts[0], run.handler)
        name = run.handler.context
        if name is not None:
            if name in found:
                raise InvalidInput("arguments", f"{name!r} is filled with the Context of the call; leave it out")
            found |= self.context(run, run.attempts)
        return found

    def context(self, run: Execution, attempts: Sequence[Attempt]) -> dict[str, Context]:
        """The Context for a call of these attempts, under the name of its parameter; empty when none is asked for."""
        name = run.handler.context
        if name is None:
            return {}
        return {name: Context(run, attempts, run.handler.name, self._contexts.post, self._writer)}
