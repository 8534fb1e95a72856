"""Connect the rows of ``context.call(…, stream=True)`` to the pieces that their model generates."""

import asyncio
from collections.abc import Sequence
from functools import partial
from http import HTTPStatus

from wsaios.engines.invoke.context_internals import write_piece
from wsaios.inference.openai.errors import ApiError, ConnectionDropped, ResponseTimeout
from wsaios.inference.pool import Pool
from wsaios.inference.preview import Preview, current_preview
from wsaios.inference.serving.calls import Answer, Call
from wsaios.inference.serving.layers import HandlerCall
from wsaios.kernel.ports.model import BrokenOffAnswer, ModelInput


async def preview_remote(call: HandlerCall, send: Call, inputs: Sequence[ModelInput]) -> Sequence[Answer]:
    """Send each input to the model's server in an asyncio task of its own, which has that input's preview."""
    previews = _previews_of(call, inputs)

    async def send_one(index: int) -> Answer:
        current_preview.set(previews.get(index))
        (answer,) = await send([inputs[index]])
        return _mark_broken_off(answer)

    return await asyncio.gather(*map(send_one, range(len(inputs))))


async def preview_local(call: HandlerCall, pool: Pool, inputs: Sequence[ModelInput]) -> Sequence[Answer]:
    """Generate the inputs together on this machine."""
    previews = _previews_of(call, inputs)
    send_online = call.online.on_piece(inputs, call.meter)

    def on_piece(index: int, text: str) -> bool:
        if index in previews:
            previews[index].add(text)
        return send_online(index, text) if inputs[index].row in call.online else True

    return await pool.answer(inputs, on_piece=on_piece)


def _mark_broken_off(answer: Answer) -> Answer:
    """Make a failure in mid-answer use up an attempt. As an outage, it would be paid for again and again."""
    if not isinstance(answer, ApiError | ConnectionDropped | ResponseTimeout) or answer.paid is None:
        return answer
    if isinstance(answer, ApiError) and answer.status_code < HTTPStatus.INTERNAL_SERVER_ERROR:
        return answer
    return BrokenOffAnswer(f"the answer was broken off: {answer}", answer.paid)


def _previews_of(call: HandlerCall, inputs: Sequence[ModelInput]) -> dict[int, Preview]:
    """Return the previews by the index of their input. A row that asks for several choices shows the first."""
    previews = {}
    for index, given in enumerate(inputs):
        if index and inputs[index - 1].row == given.row:
            continue
        attempt = call.attempts[given.row]
        if attempt.stream_to is not None:
            write = partial(write_piece, call.context)
            previews[index] = Preview(given.row, attempt.stream_to.name, write, must_stream=attempt.must_stream)
        elif attempt.must_stream:
            previews[index] = Preview(given.row, "", lambda _row, _piece: None, must_stream=True)
    return previews
