"""Build the OpenAI response to a whole request: from a model's outputs, or from the failure of its task."""

import base64
import struct
from collections.abc import Sequence
from itertools import accumulate
from typing import Any, Final

from wsaios.inference.formats.endings import worst_reason
from wsaios.inference.formats.requests import CHAT, EMBEDDINGS, choices_of
from wsaios.kernel.codec.vectors import Vector
from wsaios.kernel.ports.model import ApiRequest, ModelOutput, UnusableAnswer
from wsaios.kernel.providers.stored_response import stored_response

_BAD_REQUEST: Final = 400
_SERVER_ERROR: Final = 500
_BAD_GATEWAY: Final = 502
_TIMEOUT: Final = 504
_STATUS_BY_KIND: Final = {
    "InvalidInput": _BAD_REQUEST,
    "InvalidRequest": _BAD_REQUEST,
    "UnusableAnswer": _BAD_GATEWAY,
    "BrokenOffAnswer": _BAD_GATEWAY,
    "ConnectionFailed": _BAD_GATEWAY,
    "ConnectionDropped": _BAD_GATEWAY,
    "ModelUnavailable": 503,
    "ConnectTimeout": _TIMEOUT,
    "ResponseTimeout": _TIMEOUT,
    "TimedOut": _TIMEOUT,
}


def response_of(
    request: ApiRequest, outputs: Sequence[ModelOutput], *, model: str, unique: str, created_s: int
) -> ModelOutput:
    """Join the outputs for `parts_of` into one whose value is the response. `unique` goes into the response's id.

    Raises:
        UnusableAnswer: a value is not a text or a vector, as the request requires.
    """
    # A prompt is counted once, however many choices it has.
    read = sum(output.input_tokens or 0 for output in outputs[:: choices_of(request)])
    written = sum(output.output_tokens or 0 for output in outputs)
    usage = {"prompt_tokens": read, "total_tokens": read + written}
    # Zeros would pass for a count.
    counted = any(output.input_tokens is not None or output.output_tokens is not None for output in outputs)
    if request.url == EMBEDDINGS:
        packed = request.body.get("encoding_format") == "base64"
        data = [
            {"object": "embedding", "index": at, "embedding": _vector(output.value, packed=packed)}
            for at, output in enumerate(outputs)
        ]
        return ModelOutput(
            {"object": "list", "data": data, "model": model} | ({"usage": usage} if counted else {}), None, read
        )
    chat = request.url == CHAT
    response = {
        "id": f"{'chatcmpl' if chat else 'cmpl'}-{unique}",
        "object": "chat.completion" if chat else "text_completion",
        "created": created_s,
        "model": model,
        "choices": [_choice(at, output, chat=chat) for at, output in enumerate(outputs)],
        "usage": usage | {"completion_tokens": written} if counted else None,
    }
    return ModelOutput(response, worst_reason(output.finish_reason for output in outputs) or "stop", read, written)


def error_response(kind: str, message: str, traceback: str) -> tuple[int, dict[str, Any]]:
    """Return the HTTP status and body for the failure of a model task. A provider's error keeps its own."""
    status = _STATUS_BY_KIND.get(kind, _SERVER_ERROR)
    error = {"message": message or kind}
    if (response := stored_response(traceback)) is not None:
        # A redirect, or an error inside a successful response, is no answer to pass on.
        status = _BAD_GATEWAY if response.status < _BAD_REQUEST else response.status
        error |= response.body if isinstance(response.body, dict) else {}
    category = "invalid_request_error" if status < _SERVER_ERROR else "server_error"
    return status, {"error": {"message": "", "type": category, "param": None, "code": None, **error}}


def _choice(index: int, output: ModelOutput, *, chat: bool) -> dict[str, Any]:
    text = output.value
    if not isinstance(text, str):
        raise UnusableAnswer(f"the model must return a text, but returned {type(text).__name__}")
    message: dict[str, Any] = {"role": "assistant", "content": text, "refusal": output.refusal or None}
    if output.thinking:
        message["reasoning_content"] = output.thinking
    if output.tool_calls:
        message |= {"content": text or None, "tool_calls": output.tool_calls}
    content = {"message": message} if chat else {"text": text}
    logprobs = output.logprobs if chat else _completion_logprobs(output.logprobs)
    return {"index": index, **content, "logprobs": logprobs, "finish_reason": output.finish_reason or "stop"}


def _completion_logprobs(logprobs: Any) -> Any:
    """Convert logprobs from the shape of the chat API to that of the completions API."""
    if not (isinstance(logprobs, dict) and "content" in logprobs):
        return logprobs
    entries = logprobs["content"]
    return {
        "tokens": [entry["token"] for entry in entries],
        "token_logprobs": [entry["logprob"] for entry in entries],
        "top_logprobs": [
            {one["token"]: one["logprob"] for one in (*entry["top_logprobs"], entry)} for entry in entries
        ],
        "text_offset": list(accumulate((len(entry["token"]) for entry in entries), initial=0))[:-1],
    }


def _vector(value: Any, *, packed: bool) -> Any:
    """Return a vector as a list, or as little-endian float32 in base64."""
    if type(value) is Vector:
        return base64.b64encode(value.data).decode() if packed else value.tolist()
    try:
        data = struct.pack(f"<{len(value)}f", *value)
    except TypeError, OverflowError, struct.error:
        raise UnusableAnswer("the model must return a list of numbers") from None
    return base64.b64encode(data).decode() if packed else value
