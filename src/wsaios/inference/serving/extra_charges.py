"""What a request asks for that providers bill beyond the standard price of its tokens: a service tier, or a fee."""

import re
from collections.abc import Collection, Iterator, Mapping
from typing import Any, Final

from wsaios.engines.invoke.verdicts import GiveUp
from wsaios.inference.formats.requests import is_responses
from wsaios.kernel.costs.prices import BATCH_TIER, STANDARD_TIERS, advice_for_fee, advice_for_tier
from wsaios.kernel.functions.durable import MAX_COST_REACHED
from wsaios.kernel.ports.model import ModelInput, ModelOutput

_AUDIO_PARTS: Final = ("input_audio", "audio_url")
_TOOL_VERSION: Final = re.compile(r"_20\d\d_?\d\d_?\d\d$")
_TOOLS_WITHOUT_FEE: Final = frozenset(
    {
        *("function", "custom", "namespace", "mcp", "mcp_toolset", "clock", "wait", "memory", "video_read"),
        *("apply_patch", "bash", "local_shell", "text_editor", "programmatic_tool_calling", "web_fetch", "advisor"),
        *("computer", "computer_use_preview", "computer_toolset", "browser_toolset"),
        *("tool_search", "tool_search_tool_bm25", "tool_search_tool_regex"),
    }
)
"""The tools of OpenAI and Anthropic that cost only tokens. Any other type, also a new one, is taken to have a fee."""
_SEARCH_PARAMS: Final = ("web_search_options", "search_parameters", "enable_search")
"""With these, OpenAI's, xAI's and Qwen's chat APIs search the web."""
_REPORTED_TOOLS: Final = frozenset({"web_search", "file_search", "code_interpreter", "image_generation", "x_search"})
"""The tools with a fee of which the Responses API lists each call. Anthropic counts only its web searches."""


class Unpriced(GiveUp):
    """A request under a cap on cost asks for something that has no price. It was not sent."""

    kind = MAX_COST_REACHED


def unpriced_extra(given: ModelInput, priced: Collection[str], *, bills_tiers: bool) -> str:
    """Return advice on a tier or a fee that a request asks for, and that is not `priced`; empty if there is none.

    Without `bills_tiers`, the model's API charges nothing for a ``service_tier``.
    """
    tier = _tier_of(given.params, bills_tiers=bills_tiers)
    if tier not in STANDARD_TIERS and tier not in priced:
        return advice_for_tier(tier)
    return next((advice_for_fee(name) for name in asked_fees(given) if name not in priced), "")


def consulted_models(given: ModelInput) -> list[str]:
    """Return the other models that a request lets Claude use, as advisors or fallbacks. They have their own prices."""
    advisors = [tool for tool in _objects(given.params.get("tools")) if _tool_name(tool) == "advisor"]
    return [str(entry["model"]) for entry in (*advisors, *_objects(given.params.get("fallbacks"))) if "model" in entry]


def asked_fees(given: ModelInput) -> dict[str, bool]:
    """Return the fees that a request may incur, each with whether the answer will say how often."""
    params = given.params
    fees = {"audio": False} if _has_audio(given) else {}
    if not params and given.request is None:
        return fees
    reported = _REPORTED_TOOLS if is_responses(given) else {"web_search"}
    fees |= {name: _plain(name) in reported for name in _tools_of(given) if name not in _TOOLS_WITHOUT_FEE}
    if any(params.get(name) not in (None, False) for name in _SEARCH_PARAMS):
        fees["web_search"] = False
    if isinstance(modalities := params.get("modalities"), list):
        fees |= {str(modality): False for modality in modalities if modality != "text"}
    return fees


def due_fees(asked: Mapping[str, bool], answer: ModelOutput) -> tuple[str, ...]:
    """Return the name of a fee for each time that it is due. One whose uses are not reported is due once."""
    if not asked and not answer.hosted_calls:
        return ()
    variants = {_plain(name): name for name in asked}
    calls = [variants.get(name, name) for name in answer.hosted_calls if name in _REPORTED_TOOLS]
    return (*calls, *(name for name, is_reported in asked.items() if not is_reported and name not in calls))


def _plain(tool: str) -> str:
    """Return the name under which a tool's calls are reported. A preview has its own price nevertheless."""
    return tool.removesuffix("_preview")


def _has_audio(given: ModelInput) -> bool:
    """Return whether a request's messages contain audio, whose tokens cost more than those of a text."""
    parts = (part for message in given.messages for part in _objects(message.get("content")))
    return any(part.get("type") in _AUDIO_PARTS for part in parts)


def _tier_of(params: Mapping[str, Any], *, bills_tiers: bool) -> str:
    if params.get("speed") == "fast":
        return "fast"
    tier = str(params.get("service_tier") or "") if bills_tiers else ""
    # An online call never gets the price of a batch.
    return "" if tier == BATCH_TIER else tier


def _tools_of(given: ModelInput) -> Iterator[str]:
    # The Responses API also takes tools from items of the input.
    items = _objects(given.request.body.get("input")) if given.request is not None else []
    for holder in (given.params, *items):
        yield from map(_tool_name, _objects(holder.get("tools")))


def _tool_name(tool: dict[str, Any]) -> str:
    """Return a tool's type without its version."""
    match tool:
        case {"type": "shell", "environment": {"type": str(environment)}} if environment != "local":
            return "shell"
        case {"type": "shell"}:
            return "local_shell"
        case {"type": str(kind)}:
            return _TOOL_VERSION.sub("", kind)
        case {"name": _} | {"function": _}:
            return "function"
    # Gemini's tools are named by their only key, as in ``{"google_search": {}}``.
    return str(next(iter(tool), "function"))


def _objects(value: object) -> list[dict[str, Any]]:
    return [item for item in value if isinstance(item, dict)] if isinstance(value, list) else []
