"""The main loop of a model's worker process: load the model, then answer requests in order."""

import os
import pkgutil
import socket
import threading
import time
from collections.abc import Callable, Container, Sequence
from contextlib import suppress
from queue import SimpleQueue
from typing import Final, NamedTuple, Protocol

import msgspec

from wsaios.inference.worker.wire import HEADER_BYTES, Cancel, Failure, Load, Method, Output, Reply, Run, framed
from wsaios.kernel.ports.model import ModelInput, ModelOutput
from wsaios.system import processes

_PARENT_POLL_S: Final = 0.5


class Call(NamedTuple):
    """One call of a model. `emit` sends a piece of an input's streamed text; `dropped` has unwanted inputs."""

    method: Method
    inputs: list[ModelInput]
    cancelled: Callable[[], bool]
    emit: Callable[[int, str], None]
    dropped: Container[int] = ()


class Runner(Protocol):
    """A loaded model inside a worker. `memory_mib` is the size of its weights, or 0 if that is unknown."""

    memory_mib: int

    def run(self, call: Call) -> Sequence[ModelOutput | Exception]:
        """Return one item per input. For a stream, its value is the text that was not emitted."""


class Child:
    """Runs requests in the main thread, while a second thread receives further requests and cancellations."""

    def __init__(self, connection: socket.socket) -> None:
        self._connection = connection
        self._requests: SimpleQueue[Load | Run] = SimpleQueue()
        self._cancelled: dict[int, bool] = {}
        self._dropped: dict[int, set[int]] = {}
        self._runner: Runner

    def serve(self) -> None:
        """Answer requests until the process ends."""
        while True:
            request = self._requests.get()
            try:
                reply = framed(self._answer(request))
            except Exception as error:  # noqa: BLE001  # reported to the caller
                reply = framed(Reply(request.number, failure=_failure(error)))
            del self._cancelled[request.number], self._dropped[request.number]
            self._send(reply)

    def receive(self) -> None:
        """Read messages, and end the process when the connection closes."""
        try:
            stream = self._connection.makefile("rb")
            decoder = msgspec.msgpack.Decoder(Load | Run | Cancel)
            while header := stream.read(HEADER_BYTES):
                message = decoder.decode(stream.read(int.from_bytes(header)))
                if not isinstance(message, Cancel):
                    self._cancelled[message.number] = False
                    self._dropped[message.number] = set()
                    self._requests.put(message)
                elif message.index is not None:
                    self._dropped.get(message.number, set()).add(message.index)
                elif message.number in self._cancelled:
                    self._cancelled[message.number] = True
        finally:
            os._exit(0)

    def _answer(self, request: Load | Run) -> Reply:
        number = request.number
        if isinstance(request, Load):
            self._runner = pkgutil.resolve_name(request.runner)(**request.arguments)
            return Reply(number, memory_mib=self._runner.memory_mib)
        call = Call(
            request.method,
            request.inputs,
            lambda: self._cancelled[number],
            lambda index, piece: self._send(framed(Reply(number, piece, index=index))),
            self._dropped[number],
        )
        results = [] if call.cancelled() else self._runner.run(call)
        return Reply(number, results=[_failure(x) if isinstance(x, Exception) else Output(x) for x in results])

    def _send(self, frame: bytes) -> None:
        try:
            self._connection.sendall(frame)
        except OSError:
            os._exit(0)


def main(descriptor: int, parent: int) -> None:
    """Serve the process `parent` on an inherited socket."""
    # Wine does not know an inherited handle as a socket, but knows a copy. No child process inherits the copy.
    connection = socket.socket(fileno=socket.dup(descriptor))
    with suppress(OSError):
        socket.close(descriptor)
    # If the parent has a default timeout for sockets, as Celery sets while it stops, this one does not block.
    connection.settimeout(None)
    child = Child(connection)
    threading.Thread(target=child.receive, daemon=True).start()
    threading.Thread(target=_exit_with, args=(parent,), daemon=True).start()
    child.serve()


def _exit_with(parent: int) -> None:
    # The connection outlives a killed parent if a process that it forked still has it open.
    while processes.parent_lives(parent):
        time.sleep(_PARENT_POLL_S)
    os._exit(0)


def _failure(error: Exception) -> Failure:
    return Failure(type(error).__name__, str(error).encode(errors="replace").decode())
