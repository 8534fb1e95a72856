"""Send the answers of online calls straight to their callers, without storing them in the ledger."""

import asyncio
import secrets
import time
from collections.abc import Callable, Sequence
from typing import Any

import msgspec

from wsaios.engines.invoke.context import Context
from wsaios.engines.invoke.context_internals import is_row_cancelled, send_chunk
from wsaios.inference.backend import Instance
from wsaios.inference.formats.chunks import ChunkWriter, stream_writer
from wsaios.inference.formats.collected_streams import packed, request_to_collect
from wsaios.inference.formats.requests import online_call
from wsaios.inference.formats.responses_api.events import EventWriter
from wsaios.inference.pool import Pool
from wsaios.inference.serving.meter import Meter
from wsaios.kernel.ports.model import ApiRequest, ModelInput, ModelOutput


class _Sender:
    """Numbers and sends one row's chunks. It is apart from `_Reply`, where a reference cycle would keep the request."""

    def __init__(self, context: Context, row_index: int, address: str) -> None:
        self.sent = 0
        self._context = context
        self._row_index = row_index
        self._address = address

    def send(self, document: object) -> None:
        send_chunk(self._context, self._row_index, self._address, self.sent, msgspec.json.encode(document))
        self.sent += 1

    def result(self) -> object:
        return self.sent


class _Collector:
    """Keeps one row's chunks for the task's result, through which they reach a standby."""

    def __init__(self) -> None:
        self._chunks: list[bytes] = []

    def send(self, document: object) -> None:
        self._chunks.append(msgspec.json.encode(document))

    def result(self) -> object:
        return packed(self._chunks)


class _Reply:
    """Sends one row's response to its caller.

    Attributes:
        stream: Writes the response to `sender` as chunks. None if it is sent whole.
    """

    def __init__(self, sender: _Sender | _Collector, request: dict[str, Any], model: str, *, streamed: bool) -> None:
        self.sender = sender
        self.stream: ChunkWriter | EventWriter | None = None
        self.stream_options: object = None
        if streamed:
            body = request["body"]
            self.stream_options = body.get("stream_options")
            self.stream = stream_writer(
                sender.send, request["url"], body, model=model, unique=secrets.token_hex(12), created_s=int(time.time())
            )


class OnlineRows:
    """The online calls among the rows of one call.

    Attributes:
        rows: All rows, with the online ones as plain whole requests.
    """

    def __init__(self, rows: list[object], context: Context, model: str) -> None:
        self.rows = [*rows]
        self._context = context
        self._replies: dict[int, _Reply] = {}
        for row_index, row in enumerate(rows):
            if (call := online_call(row)) is not None:
                request, address, streamed = call
                self.rows[row_index] = request
                self._replies[row_index] = _Reply(
                    _Sender(context, row_index, address), request, model, streamed=streamed
                )
            elif context.at_most_once and (collected := request_to_collect(row)) is not None:
                self.rows[row_index] = collected
                self._replies[row_index] = _Reply(_Collector(), collected, model, streamed=True)

    def __bool__(self) -> bool:
        """Return whether any row is an online call."""
        return bool(self._replies)

    def __contains__(self, row_index: int) -> bool:
        """Return whether a caller is waiting for this row."""
        return row_index in self._replies

    @property
    def streamed(self) -> bool:
        """Whether any row is streamed. A provider's stream leaves no whole response for a cache."""
        return any(reply.stream is not None for reply in self._replies.values())

    def result(self, row_index: int, value: Any) -> Any:
        """Send a row's response to its caller, if it has one, and return the task's result."""
        reply = self._replies.get(row_index)
        if reply is None or isinstance(value, Exception):
            return value
        if reply.stream is not None:
            reply.stream.finish(value)
        else:
            reply.sender.send(value)
        return reply.sender.result()

    def response(self, row_index: int, value: Any) -> Any:
        """Return the response that a row's caller got from `result`. That of a stream was put together as it passed."""
        reply = self._replies.get(row_index)
        return reply.stream.response if reply is not None and reply.stream is not None else value

    async def generate(
        self, pool: Pool, meter: Meter, inputs: Sequence[ModelInput]
    ) -> Sequence[ModelOutput | Exception]:
        """Generate as `pool` does, and pass on the pieces of the streamed rows as they come."""

        async def ask(model: Instance) -> Sequence[ModelOutput | Exception]:
            if model.relay is not None:
                return await asyncio.gather(*(self._generate_or_relay(model, meter, given) for given in inputs))
            return await model.generate_pieces(inputs, self.on_piece(inputs, meter))

        return await pool.call(ask)

    async def _generate_or_relay(self, model: Instance, meter: Meter, given: ModelInput) -> ModelOutput | Exception:
        reply = self._replies.get(given.row)
        if model.relay is None or reply is None or (stream := reply.stream) is None:
            return (await model.generate([given]))[0]

        def on_chunk(chunk: dict[str, Any]) -> None:
            meter.streamed(given.row, chunk)
            stream.relay(chunk)

        return await model.relay(_with_options(given, reply.stream_options), on_chunk)

    def on_piece(self, inputs: Sequence[ModelInput], meter: Meter) -> Callable[[int, str], bool]:
        """Return the function that passes a local model's pieces on, and says whether their row is still wanted."""
        # A request for several choices has one input for each, and they follow each other.
        first_inputs = {given.row: input_index for input_index, given in reversed(list(enumerate(inputs)))}

        def on_piece(input_index: int, text: str) -> bool:
            row_index = inputs[input_index].row
            meter.streamed(row_index, text)
            reply = self._replies.get(row_index)
            if reply is not None and reply.stream is not None:
                choice = input_index - first_inputs[row_index]
                reply.stream.text(choice, text)
            return not is_row_cancelled(self._context, row_index)

        return on_piece


def _with_options(given: ModelInput, stream_options: object) -> ModelInput:
    """Return an input whose request has the caller's ``stream_options``, which apply only to a stream."""
    if not stream_options or given.request is None:
        return given
    request = ApiRequest(given.request.url, given.request.body | {"stream_options": stream_options})
    return msgspec.structs.replace(given, request=request)
