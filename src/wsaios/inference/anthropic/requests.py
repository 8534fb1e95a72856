"""Translate the body of a chat request into that of the Messages API."""

import json
from collections.abc import Mapping
from typing import Any, Final

from wsaios.inference.anthropic.messages import conversation_of
from wsaios.inference.anthropic.schemas import enforceable
from wsaios.inference.errors import InvalidRequest
from wsaios.inference.formats.neutral_params import effective_params, neutral_value

MAX_TOKENS: Final = 8192
"""The limit on an answer if the request has none, since the API requires one. A thinking budget is added to it."""
_UNSUPPORTED: Final = frozenset(
    {
        *("n", "best_of", "echo", "suffix", "seed", "frequency_penalty", "presence_penalty", "logit_bias"),
        *("logprobs", "top_logprobs", "functions", "function_call", "modalities", "audio", "prediction"),
        *("verbosity", "web_search_options"),
    }
)
_TOOL_CHOICES: Final = {"auto": "auto", "required": "any", "none": "none"}


def unsupported_params() -> dict[str, Any]:
    """Return the parameters that the Messages API lacks, each with the value that asks for nothing."""
    return {name: neutral_value(name) for name in sorted(_UNSUPPORTED)}


def messages_request(body: Mapping[str, Any]) -> dict[str, Any]:
    """Return the request for a chat request's body. Parameters that OpenAI does not have are passed on unchanged.

    Raises:
        InvalidRequest: it asks for something that the Messages API cannot do.
    """
    request = effective_params(body)
    if unsupported := _UNSUPPORTED & request.keys():
        raise InvalidRequest(f"Anthropic's API has no parameter {min(unsupported)!r}")
    if "system" in request:
        raise InvalidRequest("'system' cannot be a parameter; give it as the system text or as a message")
    system, request["messages"] = conversation_of(request["messages"])
    try:
        instruction = _translate_output(request)
        _translate_tools(request)
        _translate_limits(request)
    except (KeyError, TypeError, AttributeError) as error:
        cause = f"{error} is missing" if isinstance(error, KeyError) else "a field has the wrong type"
        raise InvalidRequest(f"the parameters are not in the OpenAI chat format: {cause}") from None
    if instruction:
        system.append({"type": "text", "text": instruction})
    return request | _account_fields(body) | ({"system": system} if system else {})


def _translate_limits(request: dict[str, Any]) -> None:
    budget = request.get("thinking", {}).get("budget_tokens", 0)
    request["max_tokens"] = request.pop("max_completion_tokens", request.get("max_tokens", MAX_TOKENS + budget))
    if (stop := request.pop("stop", None)) is not None:
        request["stop_sequences"] = [stop] if isinstance(stop, str) else stop


def _translate_output(request: dict[str, Any]) -> str:
    """Fill ``output_config``. Returns the instruction for a format that the API cannot enforce, or nothing."""
    config, instruction = {}, ""
    if effort := request.pop("reasoning_effort", None):
        config["effort"] = "low" if effort == "minimal" else effort
    if wanted := request.pop("response_format", None):
        if wanted["type"] not in {"json_schema", "json_object"}:
            raise InvalidRequest(f"Anthropic's API has no response_format of the type {wanted['type']!r:.40}")
        schema = wanted["json_schema"].get("schema") if wanted["type"] == "json_schema" else None
        if reduced := enforceable(schema):
            config["format"] = {"type": "json_schema", "schema": reduced}
        else:
            shape = f" It must match this schema: {json.dumps(schema, ensure_ascii=False)}" if schema else ""
            instruction = f"Answer only with JSON, without a code fence.{shape}"
    if config:
        request["output_config"] = config | request.get("output_config", {})
    return instruction


def _translate_tools(request: dict[str, Any]) -> None:
    choice, parallel = request.pop("tool_choice", None), request.pop("parallel_tool_calls", True)
    if "tools" in request:
        request["tools"] = [_tool(each) for each in request["tools"]]
    if choice is None and parallel:
        return
    chosen = _tool_choice(choice or "auto")
    one_call = not parallel and chosen["type"] != "none"
    request["tool_choice"] = chosen | {"disable_parallel_tool_use": True} if one_call else chosen


def _tool(tool: dict[str, Any]) -> dict[str, Any]:
    if tool.get("type") != "function":
        if "name" not in tool:
            raise InvalidRequest(f"Anthropic's API has no tools of the type {tool.get('type')!r:.40}")
        return {**tool}  # already in Anthropic's format
    function = tool["function"]
    schema = {"type": "object", **(function.get("parameters") or {"properties": {}})}
    translated = {"name": function["name"], "input_schema": schema}
    if function.get("description"):
        translated["description"] = function["description"]
    if function.get("strict") and (reduced := enforceable(schema)):
        translated |= {"input_schema": reduced, "strict": True}
    return translated | ({"cache_control": tool["cache_control"]} if "cache_control" in tool else {})


def _tool_choice(choice: Any) -> dict[str, Any]:
    kind = choice if isinstance(choice, str) else choice["type"]
    if isinstance(choice, str) and kind in _TOOL_CHOICES:
        return {"type": _TOOL_CHOICES[kind]}
    if kind == "function":
        return {"type": "tool", "name": choice["function"]["name"]}
    if isinstance(choice, dict) and kind in {"auto", "any", "tool", "none"}:
        return choice
    raise InvalidRequest(f"Anthropic's API has no tool_choice {kind!r:.40}")


def _account_fields(body: Mapping[str, Any]) -> dict[str, Any]:
    """Return the fields that name the end user and the service tier."""
    fields: dict[str, Any] = {}
    metadata = body.get("metadata")
    own = metadata.get("user_id") if isinstance(metadata, dict) else None
    if user := own or body.get("safety_identifier") or body.get("user"):
        fields["metadata"] = {"user_id": user}
    match body.get("service_tier"):
        case "default" | "standard_only":
            fields["service_tier"] = "standard_only"
        case None | "auto" | "priority":
            pass
        case other:
            raise InvalidRequest(f"Anthropic's API has no service_tier {other!r:.40}")
    return fields
