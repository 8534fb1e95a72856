"""Connect the rows of ``context.call(…, stream=True)`` to the pieces that their model generates."""

import asyncio
from collections.abc import Callable, Sequence
from functools import partial
from http import HTTPStatus

from wsaios.engines.invoke.context_internals import write_piece
from wsaios.inference.openai.errors import ApiError, ConnectionDropped, ResponseTimeout
from wsaios.inference.pool import Pool
from wsaios.inference.preview import Preview, current_preview
from wsaios.inference.serving.calls import Answer, Call
from wsaios.inference.serving.layers import HandlerCall
from wsaios.inference.serving.shared_calls import SharedCalls
from wsaios.inference.serving.stream_support import StreamSupport
from wsaios.kernel.ports.engine import Attempt
from wsaios.kernel.ports.model import BrokenOffAnswer, ModelInput


async def preview_remote(
    call: HandlerCall, send: Call, support: StreamSupport, inputs: Sequence[ModelInput]
) -> Sequence[Answer]:
    """Send each input to the model's server in an asyncio task of its own, which has that input's preview."""
    previews = _previews_of(call, inputs, support.should_stream)

    async def send_one(index: int) -> Answer:
        preview = previews.get(index)
        current_preview.set(preview)
        (answer,) = await send([inputs[index]])
        if preview is not None and preview.must_stream:
            answer = support.note_stream(answer)
        elif preview is None and call.attempts[inputs[index].row].must_stream:
            answer = support.note_response(answer)
        return _mark_broken_off(answer)

    return await asyncio.gather(*map(send_one, range(len(inputs))))


async def preview_local(call: HandlerCall, pool: Pool | SharedCalls, inputs: Sequence[ModelInput]) -> Sequence[Answer]:
    """Generate the inputs together on this machine."""
    previews = _previews_of(call, inputs, lambda _: False)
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


def _previews_of(
    call: HandlerCall, inputs: Sequence[ModelInput], must_stream: Callable[[Attempt], bool]
) -> dict[int, Preview]:
    """Return the previews by the index of their input. A row that asks for several choices shows the first."""
    previews = {}
    for index, given in enumerate(inputs):
        if index and inputs[index - 1].row == given.row:
            continue
        attempt = call.attempts[given.row]
        if attempt.stream_to is not None:
            write = partial(write_piece, call.context)
            previews[index] = Preview(
                given.row,
                attempt.stream_to.name,
                write,
                must_stream=must_stream(attempt),
                shows_reasoning=attempt.shows_reasoning,
            )
        elif must_stream(attempt):
            previews[index] = Preview(given.row, "", lambda _row, _piece: None, must_stream=True)
    return previews
