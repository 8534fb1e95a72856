"""Translate the body of a chat request into that of the Messages API."""

import json
from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from wsaios.definitions.json_schema import compile_schema
from wsaios.inference.anthropic.demands import Demands
from wsaios.inference.anthropic.messages import add_marker, conversation_of
from wsaios.inference.anthropic.native import native_conversation
from wsaios.inference.anthropic.parameters import NEUTRAL_SAMPLING, fit_sampling, fit_thinking, thinks
from wsaios.inference.anthropic.rules import Rules, rules_of
from wsaios.inference.anthropic.schemas import StrictSchemas, enforceable
from wsaios.inference.anthropic.signed_turns import Recall, keys_of, restore_turns
from wsaios.inference.errors import InvalidRequest
from wsaios.inference.formats.native_messages import NATIVE_REQUEST
from wsaios.inference.formats.neutral_params import effective_params, neutral_value
from wsaios.kernel.errors import MissingExtra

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


class Translation(NamedTuple):
    """A request for the Messages API.

    Attributes:
        demands: What the answer must be checked for.
        conversation: A digest of the conversation; empty if no tools take part in it.
        binds_thinking: As in the model's `Rules`.
    """

    request: dict[str, Any]
    demands: Demands
    conversation: bytes
    binds_thinking: bool

    def keys_of(self, calls: list[dict[str, Any]]) -> list[str]:
        """Return the keys under which the next request looks for the thinking that came with these calls."""
        return keys_of(self.conversation, calls, binds=self.binds_thinking)


def unsupported_params(model: str) -> dict[str, Any]:
    """Return the parameters that a model lacks, each with the value that asks for nothing."""
    rules = rules_of(model)
    sampling = NEUTRAL_SAMPLING if rules is not None and rules.sampling == "none" else {}
    return {name: neutral_value(name) for name in sorted(_UNSUPPORTED)} | sampling


def translate(body: Mapping[str, Any], model: str, recall: Recall = lambda _: None) -> Translation:
    """Translate the body of a chat request. Parameters that OpenAI does not have are passed on unchanged.

    Raises:
        InvalidRequest: it asks for something that the Messages API or this model cannot do.
    """
    request = effective_params(body)
    rules = rules_of(model)
    demands = Demands()
    if unsupported := _UNSUPPORTED & request.keys():
        raise InvalidRequest(f"Anthropic's API has no parameter {min(unsupported)!r}")
    if "system" in request:
        raise InvalidRequest("'system' cannot be a parameter; give it as the system text or as a message")
    is_native = request.pop(NATIVE_REQUEST, False)
    system, turns = (native_conversation if is_native else conversation_of)(request["messages"])
    request["messages"] = turns
    schemas = StrictSchemas(rules)
    binds = rules is not None and rules.binds_thinking
    try:
        _translate_limits(request, body.get("reasoning_effort"), model, rules)
        with_tools = "tools" in request or any(message.get("tool_calls") for message in body["messages"])
        if (wanted := _translate_format(request, schemas, demands)) and with_tools:
            # The format may change between requests, and the thinking before a call is bound to the system text.
            demands.format_instruction = f"In this response, unless you call a tool, answer {wanted}"
        elif wanted:
            system.append({"type": "text", "text": f"Answer {wanted}"})
        if "tools" in request:
            request["tools"] = [_tool(tool, schemas, demands) for tool in request["tools"]]
        # A native answer has no place for words that we add, and Claude signs its thinking together with them.
        _translate_tool_choice(request, None if is_native else rules, demands)
        request |= {"system": system} if system else {}
        conversation = restore_turns(request, recall, binds=binds) if with_tools else b""
    except (KeyError, TypeError, AttributeError) as error:
        cause = f"{error} is missing" if isinstance(error, KeyError) else "a field has the wrong type"
        raise InvalidRequest(f"the parameters are not in the OpenAI chat format: {cause}") from None
    if _is_prefill(turns[-1]) and rules is not None and (not rules.prefill or thinks(request, rules)):
        when = " while it thinks" if rules.prefill else ""
        raise InvalidRequest(f"{model} cannot continue an assistant's message{when}; end 'messages' with a user's")
    if demands.over_limit:
        _require_validator(model)
    if demands.instruction:
        # An assistant's message at the end is the start of the answer, so the words go before it.
        last = next((turn for turn in reversed(turns) if turn["role"] == "user"), turns[-1])
        last["content"].append({"type": "text", "text": demands.instruction})
    return Translation(request | _account_fields(body), demands, conversation, binds)


def _is_prefill(last_turn: dict[str, Any]) -> bool:
    """Return whether the caller has begun the answer. A turn with hosted tools is one that Claude has paused."""
    if last_turn["role"] != "assistant":
        return False
    return not any(block["type"].endswith(("_tool_use", "_tool_result")) for block in last_turn["content"])


def _require_validator(model: str) -> None:
    try:
        compile_schema({})
    except MissingExtra as error:
        cause = f"{model} cannot enforce all these 'strict' tools, so their arguments must be checked"
        raise InvalidRequest(f"{cause}: {error}") from None


def _translate_limits(request: dict[str, Any], effort: str | None, model: str, rules: Rules | None) -> None:
    """Translate the parameters that limit the answer and the thinking, and those of sampling."""
    request.pop("reasoning_effort", None)
    if "max_completion_tokens" in request:
        request["max_tokens"] = request.pop("max_completion_tokens")
    given_budget = request.get("thinking", {}).get("budget_tokens", 0)
    config = {**request.pop("output_config", {})}
    effort = config.pop("effort", None) or effort
    if rules is None and effort and effort != "none":
        config["effort"] = "low" if effort == "minimal" else effort
    request |= {"output_config": config} if config else {}
    if rules is not None:
        fit_thinking(request, effort, model, rules)
        fit_sampling(request, model, rules)
    request.setdefault("max_tokens", MAX_TOKENS + request.get("thinking", {}).get("budget_tokens", given_budget))
    if (stop := request.pop("stop", None)) is not None:
        request["stop_sequences"] = [stop] if isinstance(stop, str) else stop


def _translate_format(request: dict[str, Any], schemas: StrictSchemas, demands: Demands) -> str:
    """Set ``output_config.format``. Returns how to answer, in words, if the model cannot enforce the format."""
    if not (wanted := request.pop("response_format", None)):
        return ""
    if wanted["type"] not in {"json_schema", "json_object"}:
        raise InvalidRequest(f"Anthropic's API has no response_format of the type {wanted['type']!r:.40}")
    described = wanted["json_schema"] if wanted["type"] == "json_schema" else {}
    schema = described.get("schema")
    if (reduced := enforceable(schema)) and schemas.admit(reduced, is_tool=False):
        config = {"format": {"type": "json_schema", "schema": reduced}}
        request["output_config"] = config | request.get("output_config", {})
        demands.answer = schema if described.get("strict") and reduced != schema else None
        return ""
    demands.answer = schema or {}
    shape = f" It must match this schema: {json.dumps(schema, ensure_ascii=False)}" if schema else ""
    return f"only with JSON, without a code fence.{shape}"


def _translate_tool_choice(request: dict[str, Any], rules: Rules | None, demands: Demands) -> None:
    choice = request.pop("tool_choice", None)
    parallel = request.pop("parallel_tool_calls", True)
    if choice is None and parallel:
        return
    if isinstance(choice, dict) and choice["type"] == "allowed_tools":
        demands.allowed = [tool["function"]["name"] for tool in choice["allowed_tools"]["tools"]]
        choice = choice["allowed_tools"]["mode"]
    chosen = _tool_choice(choice or "auto")
    has_budget = request.get("thinking", {}).get("type") == "enabled"
    if chosen["type"] in {"any", "tool"} and rules is not None and (has_budget or not rules.forced_tools):
        demands.call = True
        if "name" in chosen:
            demands.allowed = [chosen["name"]]
        chosen = {name: setting for name, setting in chosen.items() if name != "name"} | {"type": "auto"}
    names = {tool.get("name") for tool in request.get("tools", ())}
    if demands.tool_instruction and not (names and names.issuperset(demands.allowed or ())):
        raise InvalidRequest("'tool_choice' demands a tool that is not among the 'tools'")
    one_call = not parallel and chosen["type"] != "none"
    request["tool_choice"] = chosen | {"disable_parallel_tool_use": True} if one_call else chosen


def _tool(tool: dict[str, Any], schemas: StrictSchemas, demands: Demands) -> dict[str, Any]:
    if tool.get("type") != "function":
        if "name" not in tool:
            raise InvalidRequest(f"Anthropic's API has no tools of the type {tool.get('type')!r:.40}")
        return {**tool}  # already in Anthropic's format
    function = tool["function"]
    schema = {"type": "object", **(function.get("parameters") or {"properties": {}})}
    translated = {"name": function["name"], "input_schema": schema}
    if function.get("description"):
        translated["description"] = function["description"]
    if function.get("strict"):
        if (reduced := enforceable(schema)) and schemas.admit(reduced, is_tool=True):
            translated |= {"input_schema": reduced, "strict": True}
        elif reduced:
            demands.over_limit = True
        if reduced != schema or "strict" not in translated:
            demands.arguments[function["name"]] = schema
    for owner in (function, tool):
        add_marker([translated], owner)
    return translated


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
        case "default" | "standard_only" | "flex":  # "flex" lowers the priority in our own queue
            fields["service_tier"] = "standard_only"
        case None | "auto" | "priority":
            pass
        case other:
            raise InvalidRequest(f"Anthropic's API has no service_tier {other!r:.40}")
    return fields
