"""Record the calls of marked tools in a chat, and let a tool finish when its turn is stopped."""

import asyncio
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any, Final, NamedTuple

import msgspec
from msgspec.structs import replace

from wsaios.engines.invoke.context import Context
from wsaios.engines.invoke.context_internals import attempts_of, journal_of
from wsaios.kernel.chats.stored import StoredCall
from wsaios.kernel.chats.turns import CallState
from wsaios.kernel.codec.json_text import JsonWriter
from wsaios.kernel.functions.durable import StepRecord
from wsaios.kernel.tasks.task import MAX_PAYLOAD_BYTES
from wsaios.scheduler.requests import NoteToolCall, StatusOf
from wsaios.system.shielding import shielded

GRACE_S = 30.0
"""How long a coroutine tool may go on after its turn was stopped."""
_CANCEL_S: Final = 0.5
"""How long the engine gets to cancel the whole call."""
_WRITER: Final = JsonWriter(MAX_PAYLOAD_BYTES)
_NOT_KEPT: Final = "The call succeeded, but its result could not be kept."


class Outcome(NamedTuple):
    """The state of a call whose step has a result, and what the model reads about it."""

    state: CallState
    result: object = None


def failure_text(error_class: str) -> str:
    """Return what a model reads about a failed call. The error's message may not be meant for a model."""
    return f"Failed with {error_class}. It may have had a part of its effect."


def _succeeded(result: object) -> Outcome:
    return Outcome("succeeded", result)


class RememberedCall:
    """One call of a tool in a turn. Run its body inside the call's step, whose function is `function`.

    `name` identifies the call in its turn. `outcome_of` says what the step's result means for the call.
    """

    def __init__(
        self,
        context: Context,
        name: str,
        call: StoredCall,
        function: Callable[..., Any],
        outcome_of: Callable[[Any], Outcome] = _succeeded,
    ) -> None:
        self._name = name
        self._outcome_of = outcome_of
        self._journal = journal_of(context)
        self._attempt = attempts_of(context)[0]
        self._call = call
        self._function = function

    def edit(self, edits: dict[str, Any]) -> None:
        """Take the arguments that an approver has changed, if any."""
        asked = self._call.arguments
        if asked | edits != asked:
            self._call = replace(self._call, arguments=asked | edits, asked_arguments=asked)

    async def note(self, state: CallState, result: object = None) -> None:
        """Record that the call asks or is denied. Raises `CancelledError` if the turn has been stopped."""
        await self._journal.ask(self._request(state, result))

    def run_blocking(self, body: Callable[[], Any]) -> Any:
        """Run a regular tool in its thread, and record its outcome."""
        ask = self._journal.connection.block_until_answered
        if not ask(self._beginning()):
            time.sleep(self._time_to_cancel_s())
            raise asyncio.CancelledError
        try:
            result = body()
        except Exception as error:
            ask(self._failure(error))
            raise
        ask(self._ending(result))
        return result

    async def run_async(self, body: Callable[[], Awaitable[Any]]) -> Any:
        """Await a tool, and record its outcome. If the turn is stopped, the tool gets `GRACE_S` to finish."""
        tool = asyncio.create_task(self._run(body))
        try:
            return await shielded(tool)
        except asyncio.CancelledError:
            ending = asyncio.create_task(self._end_cancelled(tool))
            # The step is cancelled once more when the handler ends.
            while not ending.done():
                with suppress(asyncio.CancelledError):
                    await shielded(ending)
            raise

    async def _run(self, body: Callable[[], Awaitable[Any]]) -> Any:
        ask = self._journal.connection.until_answered
        if not await ask(self._beginning()):
            await asyncio.sleep(self._time_to_cancel_s())
            raise asyncio.CancelledError
        try:
            result = await body()
        except Exception as error:
            await ask(self._failure(error))
            raise
        await ask(self._ending(result))
        return result

    async def _end_cancelled(self, tool: asyncio.Task[Any]) -> None:
        try:
            if self._journal.cancelled:
                with suppress(TimeoutError):
                    async with asyncio.timeout(GRACE_S):
                        # After a timeout, a pause or a shutdown, the turn starts again, and runs the tool again.
                        status = await self._journal.connection.until_answered(StatusOf(self._attempt.task))
                        if status is not None and status.state == "cancelled":
                            await asyncio.wait([tool])
        finally:
            tool.cancel()
            await asyncio.gather(tool, return_exceptions=True)

    def _time_to_cancel_s(self) -> float:
        return 0.0 if self._journal.cancelled else _CANCEL_S

    def _beginning(self) -> NoteToolCall:
        """Return the request to begin. The order of its commit and that of a stop decides whether the tool runs."""
        return self._request("begun", None)

    def _failure(self, error: Exception) -> NoteToolCall:
        return self._request("failed", failure_text(type(error).__name__))

    def _ending(self, result: object) -> NoteToolCall:
        step = self._journal.finished_step(self._call.step, self._function, result)
        outcome = self._outcome_of(result)
        return self._request(outcome.state, outcome.result, step)

    def _request(self, state: CallState, result: object, step: StepRecord | None = None) -> NoteToolCall:
        data = _WRITER.write(result, "its result")
        kept = msgspec.Raw(data) if isinstance(data, bytes) else _NOT_KEPT
        call = replace(self._call, state=state, result=kept)
        return NoteToolCall(self._attempt.task, self._attempt.fence, self._name, msgspec.json.encode(call), step)
