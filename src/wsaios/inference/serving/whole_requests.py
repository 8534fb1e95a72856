"""Answer whole OpenAI requests with a model that knows only texts and vectors."""

import secrets
import time
from collections.abc import Sequence
from itertools import islice

from msgspec.structs import replace

from wsaios.engines.invoke.arguments import Unfit
from wsaios.inference.conversation_memory import current_caller
from wsaios.inference.errors import InvalidField
from wsaios.inference.formats.requests import CHAT, RESPONSES, as_chat, parts_of
from wsaios.inference.formats.responses import response_of
from wsaios.inference.formats.responses_api.from_chat import translated
from wsaios.inference.serving.calls import Answer, Call
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.models.model_kinds import ModelKind
from wsaios.kernel.ports.model import ApiRequest, ModelInput, ModelOutput, UnusableAnswer


async def answer_requests(inputs: Sequence[ModelInput], *, call: Call, model: str, kind: ModelKind) -> Sequence[Answer]:
    """Pass the parts of all whole requests to `call` together with the other inputs, and build the responses."""
    if all(given.request is None for given in inputs):
        return await call(inputs)
    split = [_split(given, kind) for given in inputs]
    parts = [part for row_parts in split if isinstance(row_parts, list) for part in row_parts]
    outputs = iter(await call(parts) if parts else ())
    return [
        _join(given, list(islice(outputs, len(row_parts))), model) if isinstance(row_parts, list) else row_parts
        for given, row_parts in zip(inputs, split, strict=True)
    ]


def _split(given: ModelInput, kind: ModelKind) -> list[ModelInput] | Exception:
    if given.request is not None and given.request.url == RESPONSES and kind.writes_text:
        try:
            chat = as_chat(given.request, given.params, may_store=current_caller.get().memory is not None)
        except InvalidInput as error:
            return InvalidField(error)
        params = dict(chat.body)
        given = replace(given, messages=params.pop("messages"), params=params, request=chat)
    try:
        return parts_of(given, kind)
    except InvalidInput as error:
        return Unfit(str(error))


def _join(given: ModelInput, answers: list[Answer], model: str) -> Answer:
    outputs = [answer for answer in answers if isinstance(answer, ModelOutput)]
    if given.request is None or len(outputs) < len(answers):
        return next((answer for answer in answers if isinstance(answer, Exception)), answers[0])
    unique = secrets.token_hex(12)
    now_s = int(time.time())
    try:
        if given.request.url != RESPONSES:
            return response_of(given.request, outputs, model=model, unique=unique, created_s=now_s)
        chat = response_of(ApiRequest(CHAT, {}), outputs, model=model, unique=unique, created_s=now_s)
        # The tool calls and logprobs are in the response now, and must not be added to the result again.
        whole = replace(outputs[0], value=chat.value, tool_calls=chat.tool_calls, logprobs=chat.logprobs)
        return translated(given.request.body, whole, model=model, unique=unique, created_s=now_s)
    except UnusableAnswer as error:
        return error
