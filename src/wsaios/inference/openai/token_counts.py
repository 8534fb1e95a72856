"""Read the token counts of an OpenAI-style response, so that each token is counted once."""

from typing import Any, Final

from wsaios.kernel.ports.model import ModelOutput

BY_MODEL: Final = "by_model"
"""The field of ``usage`` in which we pass on the counts of Anthropic's iterations, each with its ``model``."""
_TOOL_USE: Final = "server_tool_use"
_DETAILS: Final = (
    "prompt_tokens_details",
    "completion_tokens_details",
    "input_tokens_details",
    "output_tokens_details",
    "cache_creation",
)
_VERTEX_TIERS: Final = {"ON_DEMAND_FLEX": "flex", "ON_DEMAND_PRIORITY": "priority"}
_MAX_COST_USD: Final = 1e6
_MAX_SEARCHES: Final = 10_000
_PART_KINDS: Final = {
    "cached_tokens": "cached",
    "prompt_cache_hit_tokens": "cached",
    "cache_read_input_tokens": "cached",
    "cache_write_tokens": "stored",
    "cache_creation_input_tokens": "stored",
    "cache_creation_tokens": "stored",
    "ephemeral_1h_input_tokens": "stored_for_long",
    "ttl_12h_tokens": "stored_for_long",
    "reasoning_tokens": "reasoning",
}
"""The kind of count that each name stands for, in ``usage`` or in one of its `_DETAILS`."""
_KINDS: Final = _PART_KINDS | {
    "prompt_tokens": "read",
    "input_tokens": "read",
    "completion_tokens": "written",
    "output_tokens": "written",
    "total_tokens": "total",
}
"""The same with the totals, which count only in ``usage`` itself."""


def counted(value: Any, finish_reason: str | None, usage: object, service_tier: object = None) -> ModelOutput:
    """Return an output with the counts in a ``usage`` object of the chat, embeddings or Responses API.

    A count that is missing or malformed is unknown, and does not spoil the answer. `service_tier` is the response's.
    """
    tier = service_tier if isinstance(service_tier, str) and service_tier != "auto" else ""
    if not isinstance(usage, dict):
        return ModelOutput(value, finish_reason, service_tier=tier)
    tier = tier or _vertex_tier(usage)
    cost = _stated_cost(usage)
    by_kind = _counts_by_kind(usage)
    read = by_kind.get("read")
    written = by_kind.get("written")
    total = by_kind.get("total")
    if not (read or written or total):
        return ModelOutput(value, finish_reason, service_tier=tier, stated_cost_usd=cost)
    cached = by_kind.get("cached", 0)
    stored = by_kind.get("stored", 0)
    reasoning = by_kind.get("reasoning", 0)
    if read is None and total is not None:
        read = max(total - (written or 0), 0)
    unlisted = max((total or 0) - (read or 0) - (written or 0), 0)
    if total and not unlisted and max(cached, stored) <= (read or 0) < cached + stored:
        # OpenRouter also lists as read the tokens that it has just written to Gemini's cache. Writing costs more.
        cached = max(cached - stored, 0)
    if read is not None and (cached + stored > read or 0 < unlisted == cached + stored != reasoning):
        # Gateways to Anthropic keep its habit of leaving the cache out of the input count.
        read = read + cached + stored
        unlisted = max(unlisted - cached - stored, 0)
    if not unlisted and reasoning > (written or 0):
        unlisted = reasoning
    if unlisted:
        # xAI and Gemini bill reasoning as output, but leave it out of the output count.
        written = (written or 0) + unlisted
        reasoning = reasoning or unlisted
    counts = read, written, cached, stored, reasoning
    return ModelOutput(
        value,
        finish_reason,
        *counts,
        service_tier=tier,
        long_cache_write_tokens=by_kind.get("stored_for_long", 0),
        stated_cost_usd=cost,
        by_model=_by_model(usage[BY_MODEL]) if BY_MODEL in usage else (),
        hosted_calls=_web_searches(usage[_TOOL_USE]) if _TOOL_USE in usage else (),
        us_only=usage.get("inference_geo") == "us",
    )


def _web_searches(tool_use: object) -> tuple[str, ...]:
    """Return the searches that Anthropic has counted."""
    match tool_use:
        case {"web_search_requests": int(searches)}:
            return ("web_search",) * min(searches, _MAX_SEARCHES)
    return ()


def _by_model(parts: object) -> tuple[tuple[str, ModelOutput], ...]:
    named = [part for part in parts if isinstance(part, dict) and "model" in part] if isinstance(parts, list) else []
    return tuple((str(part["model"]), counted(None, None, part)) for part in named)


def _stated_cost(usage: dict[str, Any]) -> float | None:
    """Return the dollars that the request costs, according to a router such as OpenRouter."""
    if "cost" not in usage:
        return None
    match usage:
        case {"is_byok": True, "cost": fee, "cost_details": {"upstream_inference_cost": upstream}}:
            # With the user's own key, the router bills only its fee, and the provider bills the rest.
            return (_dollars(fee) or 0) + (_dollars(upstream) or 0) or None
        case {"cost": {"total_cost": total}}:  # Perplexity
            return _dollars(total)
    return _dollars(usage["cost"])


def _dollars(cost: Any) -> float | None:
    return float(cost) if type(cost) in {int, float} and 0 <= cost <= _MAX_COST_USD else None


def _vertex_tier(usage: dict[str, Any]) -> str:
    match usage:
        case {"extra_properties": {"google": {"traffic_type": str(traffic_type)}}}:
            return _VERTEX_TIERS.get(traffic_type, "")
    return ""


def _counts_by_kind(usage: dict[str, Any]) -> dict[str, int]:
    """Return the counts that are present. Some providers send one under several names, and then the largest holds."""
    details = [(part, _PART_KINDS) for name, part in usage.items() if name in _DETAILS and isinstance(part, dict)]
    by_lifetime = (part.get("cache_write_tokens_details") for part, _ in tuple(details))
    details += [(part, _PART_KINDS) for part in by_lifetime if isinstance(part, dict)]
    counts: dict[str, int] = {}
    for section, kinds in [(usage, _KINDS), *details]:
        for name, count in section.items():
            if name in kinds and isinstance(count, int | float) and count >= counts.get(kinds[name], 0):
                counts[kinds[name]] = int(count)
    return counts
