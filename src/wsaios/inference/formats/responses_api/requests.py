"""Check a Responses request, and apply a model's defaults to it."""

from collections.abc import Mapping
from typing import Any, Final

from wsaios.definitions.model_inputs import TOKEN_LIMITS, merge_params
from wsaios.inference.formats.responses_api.fields import objects, optional, without_nulls
from wsaios.kernel.errors import InvalidInput

_TYPES: Final[dict[str, type]] = {
    "instructions": str,
    "previous_response_id": str,
    "max_output_tokens": int,
    "text": dict,
    "reasoning": dict,
    "prompt_cache_options": dict,
}
_REFUSED: Final = {
    "background": "is not supported; run the request in a batch instead",
    "conversation": "is not supported; send the whole conversation in `input`",
    "n": "is not supported, because a response has one answer",
}
_RENAMED: Final = frozenset({*TOKEN_LIMITS, "response_format", "reasoning_effort", "verbosity"})
_ONLY_CHAT: Final = frozenset({"frequency_penalty", "presence_penalty", "logit_bias", "logprobs", "seed", "stop", "n"})


def check_body(body: dict[str, Any]) -> None:
    """Check what WSAIOS itself reads of a request. Raises `InvalidInput`, whose `field` starts with ``body.``."""
    for name, kind in _TYPES.items():
        optional(f"body.{name}", body.get(name), kind)
    for name, reason in _REFUSED.items():
        if body.get(name):
            raise InvalidInput(f"body.{name}", reason)
    objects("body.tools", body.get("tools"))
    if isinstance(body["input"], list):
        objects("body.input", body["input"])


def with_defaults(body: dict[str, Any], system: str | None, params: Mapping[str, Any]) -> dict[str, Any]:
    """Return a request with a model's system text and its chat parameters, as far as Responses has them."""
    defaults = {name: value for name, value in params.items() if name not in _RENAMED and name not in _ONLY_CHAT}
    if tools := params.get("tools"):
        defaults["tools"] = [_flattened(tool, "function") for tool in tools] if isinstance(tools, list) else tools
    if choice := params.get("tool_choice"):
        defaults["tool_choice"] = _flattened(choice, "function")
    if limit := params.get("max_completion_tokens") or params.get("max_tokens"):
        defaults["max_output_tokens"] = limit
    if system and not _starts_with_system(body["input"]):
        defaults["instructions"] = system
    merged = body | {name: value for name, value in defaults.items() if body.get(name) is None}
    text = {"format": _flattened(params.get("response_format"), "json_schema"), "verbosity": params.get("verbosity")}
    for name, values in (("text", text), ("reasoning", {"effort": params.get("reasoning_effort")})):
        if given := without_nulls(values):
            merged[name] = given | optional(name, merged.get(name), dict)
    return merged


def chat_defaults(body: dict[str, Any], params: Mapping[str, Any]) -> dict[str, Any]:
    """Return the parameters that only a chat request can carry, and the token limit under the name that chat uses."""
    kept = {name: value for name, value in params.items() if name in _ONLY_CHAT or name in TOKEN_LIMITS}
    name = "max_completion_tokens" if "max_completion_tokens" in params else "max_tokens"
    return merge_params(kept, without_nulls({name: body.get("max_output_tokens")}))


def _flattened(value: Any, key: str) -> Any:
    """Return a chat object with the fields of its member `key` beside its type, as Responses writes it."""
    nested = value.get(key) if isinstance(value, dict) else None
    return {"type": value.get("type"), **nested} if isinstance(nested, dict) else value


def _starts_with_system(given: str | list[dict[str, Any]]) -> bool:
    return isinstance(given, list) and given[0].get("role") in ("system", "developer")
