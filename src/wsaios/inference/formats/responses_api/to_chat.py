"""Translate the body of a Responses request to that of a chat request."""

from collections.abc import Mapping
from typing import Any, Final

from wsaios.inference.formats.responses_api.fields import objects, optional, required, untranslatable, without_nulls
from wsaios.inference.formats.responses_api.messages import messages_of
from wsaios.inference.formats.responses_api.tools import function_name, tools_of

_REFUSED: Final = {
    "previous_response_id": "continuing a stored response",
    "prompt": "a stored prompt",
    "context_management": "compacting the context",
    "moderation": "moderation",
}
_TRANSLATED: Final = frozenset(
    {"input", "instructions", "max_output_tokens", "text", "reasoning", "include", "top_logprobs", "truncation"}
    | {"tools", "tool_choice", "parallel_tool_calls"}
)
_LEFT_OUT: Final = frozenset(
    {"metadata", "safety_identifier", "prompt_cache_key", "prompt_cache_retention", "prompt_cache_options"}
    | {"background", "conversation", "max_tool_calls", "stream_options", "store", "client_metadata"}
)
"""These do not change the answer. `max_tool_calls` limits only built-in tools, which are refused."""
_NOT_COPIED: Final = _TRANSLATED | _LEFT_OUT | _REFUSED.keys()
_LOGPROBS: Final = "message.output_text.logprobs"
_ENCRYPTED_REASONING: Final = "reasoning.encrypted_content"
"""Clients ask for it in order to send the reasoning back, which they can do with the plain text that they get."""


def chat_body(body: dict[str, Any], defaults: Mapping[str, Any], *, keeps_tools: bool) -> dict[str, Any]:
    """Return the chat request, on top of the chat parameters `defaults`, which include the token limit.

    Fields that the Responses API does not define, such as ``top_k``, are copied. Tools that ``tool_choice`` does not
    allow are left out, unless the server `keeps_tools`, because it needs the same list throughout a conversation.

    Raises:
        InvalidInput: names a field that is invalid, or that asks for something that chat cannot do.
    """
    for name, what in _REFUSED.items():
        if body.get(name):
            raise untranslatable(name, what)
    if body.get("truncation") not in (None, "disabled"):
        raise untranslatable("truncation", "truncating the input")
    copied = {name: value for name, value in {**defaults, **without_nulls(body)}.items() if name not in _NOT_COPIED}
    tools = _tools(body, keeps_tools=keeps_tools)
    return copied | tools | _text(body) | _reasoning(body) | _logprobs(body) | {"messages": messages_of(body)}


def _tools(body: dict[str, Any], *, keeps_tools: bool) -> dict[str, Any]:
    tools = tools_of(body)
    choice = body.get("tool_choice")
    if isinstance(choice, dict) and choice.get("type") == "allowed_tools":
        names = [tool.get("name") or "" for _, tool in objects("tool_choice.tools", choice.get("tools"))]
        allowed = {name: tool for name, tool in tools.items() if tool.name in names or tool.namespace in names}
        choice = choice.get("mode")
        if keeps_tools and 0 < len(allowed) < len(tools):
            listed = [{"type": "function", "function": {"name": name}} for name in allowed]
            choice = {"type": "allowed_tools", "allowed_tools": {"mode": choice, "tools": listed}}
        else:
            tools = allowed
    elif isinstance(choice, dict):
        if choice.get("type") not in ("function", "custom"):
            raise untranslatable("tool_choice.type", f"a tool of the type {choice.get('type')!r:.80}")
        name = function_name("tool_choice", choice)
        if name not in tools:
            name = next((known for known, tool in tools.items() if tool.name == name), name)
        choice = {"type": "function", "function": {"name": name}}
    if not tools and choice in (None, "auto", "none"):
        return {}
    functions = [
        without_nulls({"type": "function", "function": tool.function, "cache_control": tool.cache_control})
        for tool in tools.values()
    ]
    parallel = body.get("parallel_tool_calls")
    return without_nulls({"tools": functions, "tool_choice": choice, "parallel_tool_calls": parallel})


def _text(body: dict[str, Any]) -> dict[str, Any]:
    text = optional("text", body.get("text"), dict)
    given = optional("text.format", text.get("format"), dict)
    response_format: dict[str, Any] | None
    match given.get("type", "text"):
        case "text":
            response_format = None
        case "json_object":
            response_format = {"type": "json_object"}
        case "json_schema":
            required("text.format.schema", given.get("schema"), dict)
            schema = without_nulls({name: value for name, value in given.items() if name != "type"})
            response_format = {"type": "json_schema", "json_schema": schema}
        case other:
            raise untranslatable("text.format.type", f"the format {other!r:.80}")
    return without_nulls({"response_format": response_format, "verbosity": text.get("verbosity")})


def _reasoning(body: dict[str, Any]) -> dict[str, Any]:
    reasoning = optional("reasoning", body.get("reasoning"), dict)
    for name, value in reasoning.items():
        # The summary of a translated response is the whole text of the thinking.
        if name != "effort" and value not in (None, "auto") and (name, value) != ("summary", "detailed"):
            raise untranslatable(f"reasoning.{name:.80}", f"the value {value!r:.80}")
    return without_nulls({"reasoning_effort": reasoning.get("effort")})


def _logprobs(body: dict[str, Any]) -> dict[str, Any]:
    include = optional("include", body.get("include"), list)
    for at, included in enumerate(include):
        if included not in (_LOGPROBS, _ENCRYPTED_REASONING):
            raise untranslatable(f"include[{at}]", f"{included!r:.80}")
    if top := body.get("top_logprobs"):
        return {"logprobs": True, "top_logprobs": top}
    return {"logprobs": True} if _LOGPROBS in include else {}
