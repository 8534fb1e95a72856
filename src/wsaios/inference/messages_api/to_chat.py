"""Translate the body of a Messages request to that of a chat request."""

from typing import Any, Final, NamedTuple

from wsaios.config.sections.models import ANTHROPIC
from wsaios.inference.formats.model_rules import apply_rules, rules_of
from wsaios.inference.formats.native_messages import NATIVE_REQUEST
from wsaios.inference.formats.response_format import is_strict
from wsaios.inference.formats.responses_api.fields import objects, optional, required, untranslatable, without_nulls
from wsaios.inference.messages_api.chat_messages import ChatMessages
from wsaios.inference.messages_api.turns import UNSIGNED, Blocks, LeftOut, Turn, read_turns
from wsaios.kernel.errors import InvalidInput

_REFUSED: Final = {
    "mcp_servers": "calling an MCP server",
    "container": "a container",
    "thread": "a conversation that the provider stores",
    "resumption": "resuming an answer",
}
_NUMBERS: Final = ("max_tokens", "temperature", "top_p", "top_k")
_TRANSLATED: Final = (
    *("model", "stream", "system", "messages", "stop_sequences", "tools", "tool_choice"),
    *("output_config", "output_format", *_NUMBERS, *_REFUSED),
)
_FOR_ANTHROPIC: Final[dict[str, type]] = {
    "thinking": dict,
    "cache_control": dict,
    "metadata": dict,
    "service_tier": str,
    "inference_geo": str,
}
"""The other fields that Anthropic takes without a beta header, and their types."""
_TOOL_CHOICES: Final = {"auto": "auto", "none": "none", "any": "required", "tool": "required"}


class ChatRequest(NamedTuple):
    """A translated request.

    Attributes:
        left_out: The names of the fields and the tools that the model does not get.
    """

    body: dict[str, Any]
    left_out: list[str]

    @property
    def is_native(self) -> bool:
        """Whether it keeps Anthropic's format, for a model of the anthropic backend."""
        return NATIVE_REQUEST in self.body


def chat_request(body: dict[str, Any], chat_model: str) -> ChatRequest:
    """Return the request for a model, whose `chat_model` is as in `ModelSpec`.

    Raises:
        InvalidInput: names a field that is invalid, or that would change the answer and cannot take effect.
    """
    for name, what in _REFUSED.items():
        if body.get(name):
            raise InvalidInput(name, f"{what} is not supported by WSAIOS")
    left_out = LeftOut()
    backend, _, model = chat_model.partition(":")
    rules = rules_of(model)
    system, turns = read_turns(body, left_out)
    chat = _shared_fields(body)
    if backend == ANTHROPIC:
        chat |= _native_fields(body, left_out) | {"messages": _native_messages(system, turns, left_out)}
        return ChatRequest(chat, list(left_out))
    messages = ChatMessages(left_out, takes_markers=rules.cache_control)
    chat |= messages.marker_of(body, *_TRANSLATED)
    chat |= {"messages": messages.of(system, turns)}
    chat |= _tools(body, messages, left_out) | _response_format(body, left_out)
    return ChatRequest(apply_rules(chat, rules), list(left_out))


def check_answerable(body: dict[str, Any], request: ChatRequest) -> None:
    """Raise `InvalidInput` if a request's tokens can be counted, but the model cannot be asked to answer it."""
    if required("max_tokens", body.get("max_tokens"), int) < 1:
        raise InvalidInput("max_tokens", "must be at least 1")
    if not request.is_native and request.body["messages"][-1]["role"] == "assistant":
        # Chat does not define it: llama.cpp repeats that message in its answer, and other servers start a new one.
        raise untranslatable("messages", "continuing the assistant's message")


def _shared_fields(body: dict[str, Any]) -> dict[str, Any]:
    fields = without_nulls({name: body.get(name) for name in ("model", "stream", *_NUMBERS)})
    for name in _NUMBERS:
        if name in fields and (type(fields[name]) not in {int, float} or fields[name] < 0):
            raise InvalidInput(name, "must be a number, and not negative")
    for name in ("max_tokens", "top_k"):
        optional(name, fields.get(name), int)
    if stops := optional("stop_sequences", body.get("stop_sequences"), list):
        fields["stop"] = [required(f"stop_sequences[{at}]", stop, str) for at, stop in enumerate(stops)]
    if fields.get("stream"):
        fields["stream_options"] = {"include_usage": True}
    return fields


def _output_config(body: dict[str, Any]) -> dict[str, Any]:
    """Return ``output_config``, with the format that older clients send as ``output_format``."""
    config = optional("output_config", body.get("output_config"), dict)
    return without_nulls({"format": body.get("output_format")}) | without_nulls(config)


def _native_fields(body: dict[str, Any], left_out: LeftOut) -> dict[str, Any]:
    left_out.add_others(body, *_TRANSLATED, *_FOR_ANTHROPIC)
    config = _output_config(body)
    left_out.add_others(config, "format", "effort")
    fields: dict[str, Any] = {name: optional(name, body.get(name), kind) for name, kind in _FOR_ANTHROPIC.items()}
    fields["output_config"] = without_nulls({name: config.get(name) for name in ("format", "effort")})
    fields["tools"] = [tool for _, tool in objects("tools", body.get("tools"))]
    fields["tool_choice"] = optional("tool_choice", body.get("tool_choice"), dict)
    return {name: value for name, value in fields.items() if value} | {NATIVE_REQUEST: True}


def _native_messages(system: Blocks, turns: list[Turn], left_out: LeftOut) -> list[dict[str, Any]]:
    messages = []
    for role, blocks in (Turn("system", system), *turns):
        # Claude refuses the thinking of another model that has answered earlier in the conversation.
        content = [block for _, block in blocks if not str(block.get("signature")).startswith(UNSIGNED)]
        if len(content) < len(blocks):
            left_out.add("the thinking of another model")
        if content:
            messages.append({"role": role, "content": list(map(_with_data_urls, content))})
    return messages


def _with_data_urls(block: Any) -> Any:
    """Return a block with each attachment as a data URL, which the anthropic backend turns back.

    In that form it is stored once as a blob, and no cap or quota takes it for text.
    """
    match block:
        case {"source": {"type": "base64", "media_type": str(media_type), "data": str(data)}}:
            return block | {"source": {"type": "url", "url": f"data:{media_type};base64,{data}"}}
        case {"content": list(content)}:
            return block | {"content": list(map(_with_data_urls, content))}
        case {"source": {"content": list()} as source}:
            return block | {"source": _with_data_urls(source)}
    return block


def _tools(body: dict[str, Any], messages: ChatMessages, left_out: LeftOut) -> dict[str, Any]:
    """Return the fields for the tools. One with a `type` of Anthropic's has no schema, and so is no function."""
    choice = optional("tool_choice", body.get("tool_choice"), dict)
    kind = required("tool_choice.type", choice.get("type"), str) if choice else "auto"
    if kind not in _TOOL_CHOICES:
        raise InvalidInput("tool_choice.type", f"must be one of {', '.join(_TOOL_CHOICES)}")
    tools = objects("tools", body.get("tools"))
    if kind == "tool":
        # llama.cpp ignores a choice that names a tool, but obeys "required" with only that tool.
        name = required("tool_choice.name", choice.get("name"), str)
        tools = [(path, tool) for path, tool in tools if tool.get("name") == name]
    functions = []
    hosted = []
    for path, tool in tools:
        if tool.get("type") in (None, "custom"):
            functions.append(_function(path, tool, messages))
        else:
            hosted.append(required(f"{path}.type", tool["type"], str))
            left_out.add(tool["type"])
    if not functions and _TOOL_CHOICES[kind] == "required":
        if hosted:
            raise untranslatable("tool_choice", f"forcing a tool of the type {hosted[0]!r:.80}")
        raise InvalidInput("tool_choice", "demands a tool that is not among the tools")
    if not functions:
        return {}
    fields: dict[str, Any] = {"tools": functions}
    if choice:
        fields["tool_choice"] = _TOOL_CHOICES[kind]
    if choice.get("disable_parallel_tool_use"):
        fields["parallel_tool_calls"] = False
    return fields


def _function(path: str, tool: dict[str, Any], messages: ChatMessages) -> dict[str, Any]:
    function: dict[str, Any] = {"name": required(f"{path}.name", tool.get("name"), str)}
    if description := optional(f"{path}.description", tool.get("description"), str):
        function["description"] = description
    function["parameters"] = required(f"{path}.input_schema", tool.get("input_schema"), dict)
    used = ["name", "description", "input_schema"]
    if tool.get("strict") and is_strict(function["parameters"]):
        function["strict"] = True
        used.append("strict")
    return {"type": "function", "function": function} | messages.marker_of(tool, *used)


def _response_format(body: dict[str, Any], left_out: LeftOut) -> dict[str, Any]:
    config = _output_config(body)
    left_out.add_others(config, "format")
    if "format" not in config:
        return {}
    wanted = required("output_config.format", config["format"], dict)
    if wanted.get("type") != "json_schema":
        raise untranslatable("output_config.format.type", f"the format {wanted.get('type')!r:.80}")
    schema = required("output_config.format.schema", wanted.get("schema"), dict)
    described = {"name": "result", "schema": schema, "strict": is_strict(schema)}
    return {"response_format": {"type": "json_schema", "json_schema": described}}
