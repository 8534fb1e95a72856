"""Read the token counts of an OpenAI-style response, so that each token is counted once."""

from typing import Any, Final

from wsaios.kernel.ports.model import ModelOutput

_DETAILS: Final = (
    "prompt_tokens_details",
    "completion_tokens_details",
    "input_tokens_details",
    "output_tokens_details",
    "cache_creation",
)
_VERTEX_TIERS: Final = {"ON_DEMAND_FLEX": "flex", "ON_DEMAND_PRIORITY": "priority"}
_MAX_COST_USD: Final = 1e6
_INPUT: Final = ("prompt_tokens", "input_tokens")
_OUTPUT: Final = ("completion_tokens", "output_tokens")
_CACHED: Final = ("cached_tokens", "prompt_cache_hit_tokens", "cache_read_input_tokens")
_WRITTEN: Final = ("cache_write_tokens", "cache_creation_input_tokens", "cache_creation_tokens")
"""Each of these lists the names that providers give to one count. Some send it under several."""


def counted(value: Any, finish_reason: str | None, usage: object, service_tier: object = None) -> ModelOutput:
    """Return an output with the counts in a ``usage`` object of the chat, embeddings or Responses API.

    A count that is missing or malformed is unknown, and does not spoil the answer. `service_tier` is the response's.
    """
    tier = service_tier if isinstance(service_tier, str) and service_tier != "auto" else ""
    if not isinstance(usage, dict):
        return ModelOutput(value, finish_reason, service_tier=tier)
    tier = tier or _vertex_tier(usage)
    cost = _stated_cost(usage)
    parts = [usage, *(part for name in _DETAILS if isinstance(part := usage.get(name), dict))]
    read = _count([usage], _INPUT)
    written = _count([usage], _OUTPUT)
    total = _count([usage], ("total_tokens",))
    if not (read or written or total):
        return ModelOutput(value, finish_reason, service_tier=tier, stated_cost_usd=cost)
    cached = _count(parts, _CACHED) or 0
    stored = _count(parts, _WRITTEN) or 0
    reasoning = _count(parts, ("reasoning_tokens",)) or 0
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
    for_an_hour = _count(parts, ("ephemeral_1h_input_tokens",)) or 0
    counts = read, written, cached, stored, reasoning
    return ModelOutput(
        value, finish_reason, *counts, service_tier=tier, long_cache_write_tokens=for_an_hour, stated_cost_usd=cost
    )


def _stated_cost(usage: dict[str, Any]) -> float | None:
    """Return the dollars that the request costs, according to a router such as OpenRouter."""
    match usage:
        case {"is_byok": True, "cost": fee, "cost_details": {"upstream_inference_cost": upstream}}:
            # With the user's own key, the router bills only its fee, and the provider bills the rest.
            return (_dollars(fee) or 0) + (_dollars(upstream) or 0) or None
        case {"cost": {"total_cost": total}}:  # Perplexity
            return _dollars(total)
    return _dollars(usage.get("cost"))


def _dollars(cost: Any) -> float | None:
    return float(cost) if type(cost) in {int, float} and 0 <= cost <= _MAX_COST_USD else None


def _vertex_tier(usage: dict[str, Any]) -> str:
    match usage:
        case {"extra_properties": {"google": {"traffic_type": str(traffic_type)}}}:
            return _VERTEX_TIERS.get(traffic_type, "")
    return ""


def _count(parts: list[dict[str, Any]], names: tuple[str, ...]) -> int | None:
    largest: int | None = None
    for part in parts:
        for name in names:
            count = part.get(name)
            if isinstance(count, int | float) and count >= (largest or 0):
                largest = int(count)
    return largest
