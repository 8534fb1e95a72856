"""Translate the tools of a Responses request to chat's functions, which have no namespaces and take only JSON."""

import hashlib
from contextlib import suppress
from typing import Any, Final, NamedTuple

import msgspec

from wsaios.inference.formats.responses_api.fields import objects, optional, required, untranslatable, without_nulls
from wsaios.kernel.codec.foreign_json import decode_foreign
from wsaios.kernel.errors import InvalidInput

_NAME_CHARS: Final = 64
_TEXT_PARAMETERS: Final = {
    "type": "object",
    "properties": {"input": {"type": "string"}},
    "required": ["input"],
    "additionalProperties": False,
}


class Tool(NamedTuple):
    """A tool as the caller knows it, and the function that stands for it. A `custom` tool takes free text."""

    name: str
    namespace: str | None
    custom: bool
    function: dict[str, Any]
    cache_control: object = None


def tools_of(body: dict[str, Any]) -> dict[str, Tool]:
    """Return a request's tools by the names of their functions. Raises `InvalidInput` for one that a server hosts."""
    tools: dict[str, Tool] = {}
    for path, given in objects("tools", body.get("tools")):
        namespace = None
        members = [(path, given)]
        if given.get("type") == "namespace":
            required(f"{path}.name", given.get("name"), str)
            namespace = given
            members = objects(f"{path}.tools", given.get("tools"))
        for at, member in members:
            tool = _tool(at, member, namespace or {})
            if tools.setdefault(tool.function["name"], tool) != tool:
                raise InvalidInput(f"{at}.name", f"another tool also has the name {tool.function['name']!r:.80}")
    return tools


def known_tools(body: dict[str, Any]) -> dict[str, Tool]:
    """Return what `tools_of` does for the tools that no server hosts, or nothing if those cannot be translated."""
    with suppress(InvalidInput):
        return tools_of(without_hosted_tools(body))
    return {}


def hosted_tools(body: dict[str, Any]) -> list[str]:
    """Return the type of each tool that a server has to provide, such as ``web_search``. Raises `InvalidInput`."""
    return [str(tool.get("type")) for _, tool in objects("tools", body.get("tools")) if _is_hosted(tool)]


def without_hosted_tools(body: dict[str, Any]) -> dict[str, Any]:
    """Return a request with only the tools that its caller defines. Raises `InvalidInput`."""
    return body | {"tools": [tool for _, tool in objects("tools", body.get("tools")) if not _is_hosted(tool)]}


def function_name(path: str, owner: dict[str, Any]) -> str:
    """Return the function's name for a call or a choice that has a `name`, and perhaps a `namespace`."""
    name = required(f"{path}.name", owner.get("name"), str)
    if not (namespace := optional(f"{path}.namespace", owner.get("namespace"), str)):
        return name
    joined = f"{namespace}__{name}"
    digest = hashlib.sha256(joined.encode()).hexdigest()[:8]
    return joined if len(joined) <= _NAME_CHARS else f"{joined[: _NAME_CHARS - len(digest)]}{digest}"


def text_arguments(text: str) -> str:
    """Return the arguments of the function that stands for a call with free text."""
    return msgspec.json.encode({"input": text}).decode()


def text_of(arguments: str) -> str:
    """Reverse `text_arguments`. Arguments of another form are taken as the text itself."""
    with suppress(msgspec.MsgspecError, KeyError):
        return str(decode_foreign(arguments, dict[str, str])["input"])
    return arguments


def _is_hosted(tool: dict[str, Any]) -> bool:
    return tool.get("type") not in (None, "function", "custom", "namespace")


def _tool(path: str, tool: dict[str, Any], namespace: dict[str, Any]) -> Tool:
    if tool.get("type") not in ("function", "custom"):
        raise untranslatable(f"{path}.type", f"a tool of the type {tool.get('type')!r:.80}")
    if tool.get("defer_loading"):
        raise untranslatable(f"{path}.defer_loading", "loading a tool on demand")
    function = {"name": function_name(path, {"name": tool.get("name"), "namespace": namespace.get("name")})}
    texts = [namespace.get("description"), tool.get("description")]
    custom = tool["type"] == "custom"
    fields = {"parameters": _TEXT_PARAMETERS} if custom else {name: tool.get(name) for name in ("parameters", "strict")}
    if custom and (grammar := optional(f"{path}.format", tool.get("format"), dict)).get("definition"):
        texts.append(f"The input must match this {grammar.get('syntax')} grammar:\n{grammar['definition']}")
    description = "\n\n".join(str(text) for text in texts if text) or None
    fields = without_nulls({**function, "description": description, **fields})
    return Tool(tool["name"], namespace.get("name"), custom, fields, tool.get("cache_control"))
