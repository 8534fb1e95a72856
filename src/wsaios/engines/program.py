"""Run a program without a shell, with bounded output, and leave none of its processes behind."""

import asyncio
import time
from collections.abc import Callable, Coroutine, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, NamedTuple

from wsaios.kernel.workflows.command_step import KEPT_BYTES, tail_of
from wsaios.system import processes, shell, sockets
from wsaios.system.shielding import shielded

_SHOWN_CHARS: Final = 1000
_PIPES_WAIT_S: Final = 1.0
_GROUP_POLL_S: Final = 0.05
OnOutput = Callable[[int, bytes], None]
"""Takes a file descriptor, 1 or 2, and the next bytes that a program wrote to it."""


class Finished(NamedTuple):
    """The outcome of a program. A negative `exit_code` is the signal that killed it; `truncated` means lost output."""

    exit_code: int
    stdout: str
    stderr: str
    truncated: bool

    def describe(self) -> str:
        """Say how the program ended, followed by the end of its standard error."""
        code = self.exit_code
        said = self.stderr.strip()[-_SHOWN_CHARS:]
        ended = f"was killed by signal {-code}" if code < 0 else f"exited with code {code}"
        return f"{ended}: {said}" if said else ended


class Children(NamedTuple):
    """Lets the children that still hold a program's output run for a second after it has exited.

    Attributes:
        until_s: The `time.monotonic` at which that wait ends at the latest.
        on_kill: Is called if they have not finished by then.
    """

    until_s: float
    on_kill: Callable[[], None]


class _Process(asyncio.SubprocessProtocol):
    """Feeds a process, keeps the end of its output, and kills its process group when it exits."""

    def __init__(
        self, stdin: bytes, max_output_bytes: int | None, on_output: OnOutput | None, children: Children | None
    ) -> None:
        self.exited = asyncio.Event()
        self.closed = asyncio.Event()
        self.output = {1: bytearray(), 2: bytearray()}
        self.written_bytes = 0
        self._stdin = stdin
        self._max_output_bytes = max_output_bytes
        self._transport: asyncio.SubprocessTransport | None = None
        self._group: processes.Group | None = None
        self._on_output = on_output
        self._children = children
        self._abandoned = False
        self._cleans_up = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = transport  # type: ignore[assignment]  # uvloop's transports are no subclasses
        assert self._transport is not None  # noqa: S101  # just assigned
        self._group = processes.Group(self._transport.get_pid())
        if self._abandoned:
            self.abandon()
            return
        pipe: asyncio.WriteTransport = self._transport.get_pipe_transport(0)  # type: ignore[assignment]
        if not pipe.is_closing():
            pipe.write(self._stdin)
            pipe.close()

    def pipe_data_received(self, fd: int, data: bytes) -> None:
        if self._on_output is not None:
            self._on_output(fd, data)
        kept = self.output[fd]
        kept += data
        del kept[:-KEPT_BYTES]
        self.written_bytes += len(data)
        if self._max_output_bytes is not None and self.written_bytes > self._max_output_bytes:
            self._kill()

    def process_exited(self) -> None:
        # A shell may exit at SIGTERM while its children still clean up.
        if not self._cleans_up and self._children is None:
            self._kill()
        self.exited.set()
        if self._abandoned:
            self.abandon()

    def connection_lost(self, exc: Exception | None) -> None:  # noqa: ARG002
        self.closed.set()

    async def terminate(self, clean_up_s: float) -> None:
        """Send SIGTERM to the process group, and kill what is left of it after `clean_up_s`."""
        group = self._group
        if group is None:
            return
        self._cleans_up = True
        group.terminate()
        until_s = time.monotonic() + clean_up_s
        while time.monotonic() < until_s and group.is_ending():
            # A second cancellation, such as a shutdown after a timeout, must not shorten the clean-up.
            with suppress(asyncio.CancelledError):
                await asyncio.sleep(_GROUP_POLL_S)
        self._kill()
        await self.wait_closed()

    async def finish(self) -> None:
        """Wait for the exit and for the rest of the output."""
        await self.exited.wait()
        if self._children is None:
            await self.wait_closed()
            return
        await self.wait_closed(min(_PIPES_WAIT_S, max(_GROUP_POLL_S, self._children.until_s - time.monotonic())))
        if not self.closed.is_set() and self._group is not None and self._group.may_be_running():
            self._children.on_kill()
            self._kill()
            await self.wait_closed()

    async def wait_closed(self, timeout_s: float = _PIPES_WAIT_S) -> None:
        """Wait briefly for the end of the output. A process that has left the group may hold the pipes open."""
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                await self.closed.wait()

    def abandon(self) -> None:
        """Kill the process group and close the pipes, now or as soon as the process has started."""
        self._abandoned = True
        self._kill()
        # Closing earlier would race with asyncio for the exit status.
        if self._transport is not None and self.exited.is_set():
            self._transport.close()

    def _kill(self) -> None:
        # Only once: the id of an empty group can be reused.
        group = self._group
        self._group = None
        if group is not None:
            group.kill()


async def run_program(
    argv: Sequence[str],
    *,
    stdin: bytes = b"",
    env: Mapping[str, str] | None = None,
    cwd: str | Path | None = None,
    max_output_bytes: int | None = None,
    on_output: OnOutput | None = None,
    clean_up_s: float = 0.0,
    inherited: Mapping[str, str] | None = None,
    children: Children | None = None,
) -> Finished:
    """Run a program in a process group of its own, with `env` added to `inherited` or this process's variables.

    The group is killed when the program exits, when it has written more than `max_output_bytes`, when this call is
    cancelled, and when this process dies. With `clean_up_s`, a cancellation first sends SIGTERM, and waits that long
    for the group to end. For a time limit, use `asyncio.timeout`.

    Raises:
        OSError, ValueError: the program cannot be started.
    """
    # uvloop would cut the text off there.
    if any("\0" in text for text in (*argv, *(env or {}).values(), str(cwd))):
        raise ValueError("an argument, a variable or the folder contains a null byte")
    variables = processes.environment(env or {}, inherited)
    argv = [processes.find_program(argv[0], variables, cwd), *argv[1:]]
    shell.check_arguments(argv)

    async def run() -> Finished:
        return await _run(_Process(stdin, max_output_bytes, on_output, children), argv, variables, cwd, clean_up_s)

    # The event loop of a notebook on Windows cannot start programs.
    with suppress(NotImplementedError):
        return await run()
    return await _on_another_loop(run)


async def _on_another_loop(run: Callable[[], Coroutine[Any, Any, Finished]]) -> Finished:
    """Await `run` in a thread with its own event loop. A cancellation is passed on, and waits for its end."""
    cancelled: Future[None] = Future()

    async def cancellable() -> Finished:
        task = asyncio.create_task(run())
        asyncio.wrap_future(cancelled).add_done_callback(lambda _: task.cancel())
        return await task

    # Long programs would use up the loop's default threads, which also resolve host names.
    thread = ThreadPoolExecutor(1, "wsaios-program")
    ended = asyncio.wrap_future(thread.submit(asyncio.run, cancellable(), loop_factory=sockets.LOOP_FACTORY))
    thread.shutdown(wait=False)
    try:
        return await shielded(ended)
    except asyncio.CancelledError:
        cancelled.set_result(None)
        await asyncio.gather(ended, return_exceptions=True)
        raise


async def _run(
    process: _Process, argv: Sequence[str], env: dict[str, str], cwd: str | Path | None, clean_up_s: float
) -> Finished:
    starting = asyncio.ensure_future(
        asyncio.get_running_loop().subprocess_exec(lambda: process, *argv, env=env, cwd=cwd, **processes.detached())
    )
    try:
        # If asyncio handled a cancellation during the start, it would kill only the first process.
        transport, _ = await shielded(starting)
        await process.finish()
    except asyncio.CancelledError:
        if clean_up_s:
            await process.terminate(clean_up_s)
        raise
    finally:
        process.abandon()
        if not starting.done() or (not starting.cancelled() and starting.exception() is None):
            # The event loop may be closed next, so let it collect the process first.
            await process.wait_closed()
    out = process.output[1]
    err = process.output[2]
    truncated = process.written_bytes > len(out) + len(err)
    return Finished(transport.get_returncode() or 0, tail_of(out), tail_of(err), truncated)
