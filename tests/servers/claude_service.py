"""An `AnthropicService` that enforces the rules of each Claude model, and signs its thinking as the newest do."""

import hashlib
import json
from uuid import uuid4

from tests.servers.anthropic_service import AnthropicService, error, filled
from wsaios.inference.anthropic.rules import rules_of

CALLS = 3


class ClaudeService(AnthropicService):
    """Calls the first tool in each of three turns. Then it quotes the results, or calls the last of several tools.

    It thinks before and after a remark, so that the order of its blocks is not that of a chat message.
    """

    def _reply(self, request):
        problem = next(_problems(request.body), None)
        return error(400, "invalid_request_error", problem) if problem else super()._reply(request)

    def content(self, body):
        blocks = [block for turn in body["messages"] for block in turn["content"]]
        results = [each["content"][0]["text"] for each in blocks if each["type"] == "tool_result"]
        tools, content = body.get("tools", []), []
        for text in ("Let me see.", "One moment.") if _thinks(body) else ():
            content.append({"type": "thinking", "thinking": text, "signature": _signature(body, [*blocks, *content])})
            content += [{"type": "text", "text": "Looking. "}] if len(content) == 1 and len(results) < CALLS else []
        if not tools or (len(results) >= CALLS and len(tools) == 1):
            return [*content, {"type": "text", "text": " and ".join(results) or "Hello."}]
        tool = tools[0 if len(results) < CALLS else -1]
        call = {"id": f"toolu_{uuid4().hex}", "name": tool["name"], "input": filled(tool["input_schema"])}
        return [*content, {"type": "tool_use", **call}]


def _thinking(body):
    return body.get("thinking", {}).get("type", rules_of(body["model"]).thinking[0])


def _is_paused(turn):
    return turn["content"][-1]["type"] == "server_tool_use"


def _thinks(body):
    return _thinking(body) in {"adaptive", "enabled"}


def _signature(body, before):
    blocks = [*body.get("tools", ()), *body.get("system", ()), *before]
    plain = [{name: value for name, value in each.items() if name != "cache_control"} for each in blocks]
    return hashlib.sha256(json.dumps(plain, sort_keys=True).encode()).hexdigest()


def _optional(schema):
    return len(schema.get("properties", {}).keys() - schema.get("required", ()))


def _problems(body):
    rules, config, turns = rules_of(body["model"]), body.get("output_config", {}), body["messages"]
    sampling = body.keys() & {"temperature", "top_p", "top_k"}
    strict = [each["input_schema"] for each in body.get("tools", ()) if each.get("strict")]
    forced = body.get("tool_choice", {}).get("type") in {"any", "tool"}
    blocks = [block for turn in turns for block in turn["content"]]
    signed = [(at, each["signature"]) for at, each in enumerate(blocks) if each["type"] == "thinking"]
    calling = [each["content"] for each in turns if any(block["type"] == "tool_use" for block in each["content"])]
    broken = {
        "thinking.type": _thinking(body) not in rules.thinking,
        "budget_tokens": not 1024 <= body["thinking"]["budget_tokens"] < body["max_tokens"]
        if _thinking(body) == "enabled"
        else False,
        "effort": "effort" in config and config["effort"] not in rules.efforts,
        "sampling": sampling and (rules.sampling == "none" or _thinks(body)),
        "tool_choice": forced and (not rules.forced_tools or _thinking(body) == "enabled"),
        "prefill": turns[-1]["role"] == "assistant" and not rules.prefill and not _is_paused(turns[-1]),
        "strict": len(strict) > 20 or sum(map(_optional, [*strict, config.get("format", {}).get("schema", {})])) > 24,
        "signature": rules.binds_thinking and any(each != _signature(body, blocks[:at]) for at, each in signed),
        "missing thinking": _thinking(body) == "enabled" and any(each[0]["type"] != "thinking" for each in calling),
    }
    return (f"{name} is not accepted by this model" for name, is_broken in broken.items() if is_broken)
