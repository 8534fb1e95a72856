"""Let each row of a handler's call end on its own, although the rows share the calls of their model."""

import asyncio
from collections.abc import Callable, Coroutine, Sequence
from typing import Any, NamedTuple

from wsaios.inference.backend import OnPiece
from wsaios.inference.pool import Pool
from wsaios.inference.serving.calls import Answer
from wsaios.kernel.ports.model import ModelInput


class _Request(NamedTuple):
    """What one row waits for. It has several inputs if it asks for several choices."""

    inputs: Sequence[ModelInput]
    on_piece: OnPiece | None
    answers: dict[int, Answer]
    done: asyncio.Future[None]


class SharedCalls:
    """Stands in for a `Pool`. It calls the model whenever every unfinished row waits for an answer."""

    def __init__(self, pool: Pool) -> None:
        self._pool = pool
        self._waiting: list[_Request] = []
        self._n_unfinished = 0
        self._changed = asyncio.Event()

    async def run(self, answer_row: Callable[[ModelInput], Coroutine[Any, Any, None]], rows: list[ModelInput]) -> None:
        """Run `answer_row` for all rows at once. When all have ended, raise the first error, if there is one."""

        async def run_row(row: ModelInput) -> None:
            try:
                await answer_row(row)
            finally:
                self._n_unfinished -= 1
                self._changed.set()

        self._n_unfinished = len(rows)
        for outcome in await asyncio.gather(self._call_model(), *map(run_row, rows), return_exceptions=True):
            if outcome is not None:
                raise outcome

    async def answer(self, inputs: Sequence[ModelInput], *, on_piece: OnPiece | None = None) -> Sequence[Answer]:
        """Return the answers for one row as soon as they are ready. A row may ask again, but not twice at a time."""
        request = _Request(inputs, on_piece, {}, asyncio.get_running_loop().create_future())
        self._waiting.append(request)
        self._changed.set()
        await request.done
        return [request.answers[index] for index in range(len(inputs))]

    async def _call_model(self) -> None:
        while self._n_unfinished:
            if len(self._waiting) < self._n_unfinished:
                self._changed.clear()
                await self._changed.wait()
                continue
            requests = self._waiting
            self._waiting = []
            try:
                await self._send(requests)
            except Exception as error:  # noqa: BLE001  # the rows raise it
                for request in requests:
                    if not request.done.done():
                        request.done.set_exception(error)

    async def _send(self, requests: list[_Request]) -> None:
        origins = [(request, index) for request in requests for index in range(len(request.inputs))]

        def on_piece(at: int, piece: str) -> bool:
            request, index = origins[at]
            return request.on_piece is None or request.on_piece(index, piece)

        def on_answer(at: int, answer: Answer) -> None:
            request, index = origins[at]
            request.answers.setdefault(index, answer)
            if len(request.answers) == len(request.inputs) and not request.done.done():
                request.done.set_result(None)

        inputs = [request.inputs[index] for request, index in origins]
        has_readers = any(request.on_piece is not None for request in requests)
        answers = await self._pool.answer(inputs, on_piece=on_piece if has_readers else None, on_output=on_answer)
        for at, answer in enumerate(answers):
            on_answer(at, answer)
