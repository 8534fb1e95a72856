"""The routes of Anthropic's Messages API."""

import secrets
from functools import partial
from http import HTTPStatus
from typing import Any, Final

import msgspec
from starlette.requests import Request
from starlette.responses import Response

from wsaios.definitions.model_inputs import estimate_text_tokens, estimate_tokens
from wsaios.inference.formats.requests import CHAT
from wsaios.inference.formats.responses_api.fields import required
from wsaios.inference.messages_api.from_chat import TranslatedAnswer
from wsaios.inference.messages_api.native_answer import NativeAnswer
from wsaios.inference.messages_api.to_chat import ChatRequest, chat_request, check_answerable
from wsaios.inference.serving.estimates import texts_read
from wsaios.kernel.errors import QuotaExceeded
from wsaios.kernel.ports.model import ModelInput, UnusableAnswer
from wsaios.server.access.identity import Role
from wsaios.server.access.quotas import PER_PERIOD
from wsaios.server.rest import event_stream
from wsaios.server.rest.anthropic.errors import AnthropicError, error_response, translated_error, without_retry
from wsaios.server.rest.anthropic.stream_format import Answer, MessagesFormat
from wsaios.server.rest.online_calls import OnlineCall
from wsaios.server.rest.openai.errors import Refusal
from wsaios.server.rest.openai.models import handler_of
from wsaios.server.rest.openai.online import answer_online, checked_call
from wsaios.server.rest.openai.routing import PREFIX
from wsaios.server.rest.routing import Call, Routes

routes: Final = Routes(
    "anthropic", PREFIX, error_response, error_type=AnthropicError, request_id_header="request-id", third_party=True
)
_JSON: Final = "application/json"
_PRODUCES: Final = {_JSON: dict[str, Any]} | event_stream.PRODUCES
_MAX_LOGGED_NAMES: Final = 500
_MAX_NAME_CHARS: Final = 80
_EXCLUDED_STOP_REASONS: Final = {"required": "end_turn", "none": "tool_use"}
"""For a chat's ``tool_choice``, the stop reason that shows that the server has ignored it."""

_ATTACHMENT_TOKENS: Final = 1_600
"""About what Claude counts for a large image or a page."""
_SCHEMA_FIELDS: Final = ("tools", "response_format", "output_config")


class TokenCount(msgspec.Struct):
    """An estimate of the tokens that a model reads."""

    input_tokens: int


@routes.add("POST", "/messages", Role.SUBMITTER, model_request=True, produces=_PRODUCES)
async def anthropic_create_message(call: Call, body: dict[str, Any]) -> Response:
    """Answer a request to Anthropic's Messages API, whole or as Server-Sent Events."""
    request = _translated(call, body)
    check_answerable(body, request)
    online = checked_call(call, CHAT, request.body)
    _log_left_out(call, request)
    answer: Answer
    if request.is_native:
        answer = NativeAnswer(body["model"])
    else:
        on_end = partial(_log_ignored_tool_choice, call, body["model"], request.body.get("tool_choice", "auto"))
        answer = TranslatedAnswer(request.body, secrets.token_hex(12), on_end, streamed=online.streamed)
    response = await _run(call, online, answer)
    if online.streamed or response.status_code != HTTPStatus.OK:
        return response
    try:
        answer.add(msgspec.json.decode(response.body))
        answer.end()
    except UnusableAnswer as error:
        raise Refusal(HTTPStatus.BAD_GATEWAY, str(error)) from None
    return Response(msgspec.json.encode(answer.message), media_type=_JSON)


@routes.add("POST", "/messages/count_tokens", Role.SUBMITTER, model_request=True)
async def anthropic_count_tokens(call: Call, body: dict[str, Any]) -> TokenCount:
    """Estimate the input tokens of a request to Anthropic's Messages API. No model is called."""
    return TokenCount(_estimate_request(_translated(call, body).body))


def serves(request: Request) -> bool:
    """Return whether a request's path is /v1/messages or below it, whether or not it has a route."""
    path: str = request.scope["path"]
    return f"{path}/".removeprefix(request.scope.get("root_path", "")).startswith(f"{PREFIX}/messages/")


async def _run(call: Call, online: OnlineCall, answer: Answer) -> Response:
    """Return the chat's response, or an error in Anthropic's form that says whether to wait for a spent quota."""
    quotas = call.guard.quotas
    tenant = call.identity.tenant
    may_retry = quotas.of(tenant).allows_retry
    try:
        response = await answer_online(call, online, MessagesFormat(answer))
    except QuotaExceeded as error:
        if may_retry or error.quota not in PER_PERIOD:
            raise
        return without_retry(error_response(error))
    if response.status_code == HTTPStatus.OK:
        return response
    refusal = translated_error(response)
    # A refusal by the leading service or by the scheduler has no field that names the quota.
    if refusal.status_code == HTTPStatus.TOO_MANY_REQUESTS and not may_retry and await quotas.is_spent(tenant):
        return without_retry(refusal)
    return refusal


def _translated(call: Call, body: dict[str, Any]) -> ChatRequest:
    handler = handler_of(call, required("model", body.get("model"), str))
    model = call.guard.specs[handler].model
    return chat_request(body, "" if model is None else model.chat_model)


def _log_left_out(call: Call, request: ChatRequest) -> None:
    """Log each name once. Callers choose the names, so their number and their length are limited."""
    logged = call.gateway.logged_left_out
    betas = call.request.headers.get("anthropic-beta", "").split(",") if request.is_native else []
    for name in (*request.left_out, *(f"anthropic-beta: {beta.strip()}" for beta in betas if beta)):
        shown = name[:_MAX_NAME_CHARS]
        if shown not in logged and len(logged) < _MAX_LOGGED_NAMES:
            logged.add(shown)
            message = "a part of a request to /v1/messages is left out, because the model cannot be given it"
            call.gateway.log.warning(message, left_out=shown, model=request.body["model"])


def _log_ignored_tool_choice(call: Call, model: str, tool_choice: str, stop_reason: str) -> None:
    """Warn once for each model. The caller still gets the answer, which is paid for and has its true stop reason."""
    logged = call.gateway.logged_ignoring_tool_choice
    is_ignored = stop_reason == _EXCLUDED_STOP_REASONS.get(tool_choice)
    if is_ignored and model not in logged and len(logged) < _MAX_LOGGED_NAMES:
        logged.add(model)
        message = "the model's server has ignored the tool_choice of a request to /v1/messages; use one that obeys it"
        call.gateway.log.warning(message, model=model, stop_reason=stop_reason)


def _estimate_request(body: dict[str, Any]) -> int:
    """Estimate the tokens of the messages, the tools and the schema. An image or a PDF counts as a fixed number.

    The estimate needs no tokenizer and no call.
    """
    pieces = [list(texts_read(message)) for message in body["messages"]]
    messages = [{"content": "\n".join(filter(None, texts))} for texts in pieces]
    attachments = sum(texts.count(None) for texts in pieces)
    schemas = "".join(msgspec.json.encode(body[name]).decode() for name in _SCHEMA_FIELDS if name in body)
    return estimate_tokens(ModelInput(messages)) + estimate_text_tokens(schemas) + attachments * _ATTACHMENT_TOKENS
