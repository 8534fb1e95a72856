"""Give a client the answer of a model's task, or its failure, in the form of the API that it has asked."""

from http import HTTPStatus
from typing import Any, Final

import msgspec

from wsaios.engines.invoke.durable.errors import reports
from wsaios.inference.formats.chunks import stream_writer
from wsaios.inference.formats.native_messages import NATIVE_MESSAGE
from wsaios.inference.formats.requests import RESPONSES
from wsaios.inference.formats.responses import error_response
from wsaios.inference.messages_api.errors import error_type
from wsaios.inference.messages_api.from_chat import TranslatedAnswer
from wsaios.inference.messages_api.native_answer import NativeAnswer
from wsaios.kernel.errors import TaskFailed
from wsaios.kernel.functions.durable import OVER_BUDGET
from wsaios.kernel.models.response_echo import with_echo
from wsaios.sdk.agents.http_library import httpx
from wsaios.sdk.agents.request_parts import digest
from wsaios.sdk.agents.requests import ModelRequest


class _Identified(msgspec.Struct):
    id: Any = None


_decode_id: Final = msgspec.json.Decoder(_Identified).decode


def response_to(request: ModelRequest, result: bytes, key: str) -> tuple[httpx.Response, object]:
    """Return the response for the JSON `result` of a model's task, and the id of its answer.

    Ids that the result lacks come from the step's `key`. They return in the next request, so they must not be random.

    Raises:
        UnusableAnswer: the result cannot be translated to Anthropic's format.
    """
    route = request.route
    is_streamed = request.streaming.get("stream")
    if route.is_translated:
        message, events = _as_message(request, msgspec.json.decode(result), digest(key))
        response = _stream(list(map(_event, events))) if is_streamed else _whole(msgspec.json.encode(message))
        return response, message.get("id")
    if route.url == RESPONSES:
        result = with_echo(result, request.body)
    answer_id = _decode_id(result).id
    if not answer_id and route.id_prefix:
        answer_id = route.id_prefix + digest(key)
        result = msgspec.json.encode(msgspec.json.decode(result) | {"id": answer_id})
    if not is_streamed:
        return _whole(result), answer_id
    answer = msgspec.json.decode(result)
    lines: list[bytes] = []
    stream_writer(
        lambda chunk: lines.append(_event(chunk)),
        route.url,
        request.body | request.streaming,
        model=answer.get("model") or request.model,
        unique=str(answer_id).removeprefix("chatcmpl-"),
        created_s=answer.get("created") or 0,
    ).finish(answer)
    return _stream([*lines, route.stream_end]), answer_id


def failure_response(sent: httpx.Request, error: Exception) -> httpx.Response:
    """Return the response from which the client's package raises its own exception for `error`, without a retry.

    If the transport raised the error itself, most versions would retry it, and then report a "Connection error".
    """
    if not isinstance(error, TaskFailed):
        status, document = error_response(type(error).__name__, str(error), "")
    elif error.kind in OVER_BUDGET:
        status, document = error_response("InvalidRequest", str(error), "")
    else:
        status, document = error_response(error.kind, error.message, error.traceback)
    if "anthropic-version" in sent.headers:
        document = {"type": "error", "error": {"type": error_type(status), "message": document["error"]["message"]}}
    response = httpx.Response(status, headers={"x-should-retry": "false"}, json=document)
    reports(response, error)
    return response


def _as_message(request: ModelRequest, chat: dict[str, Any], unique: str) -> tuple[dict[str, Any], list[Any]]:
    """Return a chat response as a message of the Messages API, and as the events of its stream."""
    answer: NativeAnswer | TranslatedAnswer
    if any(NATIVE_MESSAGE in (choice.get("message") or ()) for choice in chat.get("choices") or ()):
        answer = NativeAnswer(request.model)
    else:
        asked = {"model": request.model, "stop": request.body.get("stop_sequences") or ()}
        answer = TranslatedAnswer(asked, unique, lambda _: None, streamed=False)
    events = answer.add(chat) + answer.end()
    if details := answer.message.get("stop_details"):
        # The package reads a refusal's details only from this event.
        ending = next(event for event in events if event["type"] == "message_delta")
        ending["delta"]["stop_details"] = details
    return answer.message, events


def _event(data: dict[str, Any]) -> bytes:
    # The type may be a provider's, and a line break in it would start another event.
    name = b"event: %s\n" % b"".join(data["type"].encode().split()) if "type" in data else b""
    return b"%sdata: %s\n\n" % (name, msgspec.json.encode(data))


def _whole(content: bytes) -> httpx.Response:
    return httpx.Response(HTTPStatus.OK, headers={"content-type": "application/json"}, content=content)


def _stream(events: list[bytes]) -> httpx.Response:
    return httpx.Response(HTTPStatus.OK, headers={"content-type": "text/event-stream"}, content=b"".join(events))
