"""What the chat API of OpenAI's and Google's models accepts, on whichever host they run.

Sources: the openai and openrouter packages, and the model profiles of Pydantic AI. Claude needs only its cache marker
here, when a router offers it. The rules of Anthropic's own API are in `anthropic/rules.py`.

While a deployment's model is unknown, its rules are learned. If the server refuses ``max_tokens``, or a parameter that
needs reasoning to be off, the request is sent again in the other form. If it refuses a field that was added or renamed,
the request is sent again as the user wrote it. Once an answer has been billed for a cache write, later requests get
breakpoints.
"""

import re
from collections.abc import Mapping
from typing import Any, Final, Literal, NamedTuple

EFFORT: Final = "reasoning_effort"
OTHER_LIMIT: Final = {"max_tokens": "max_completion_tokens", "max_completion_tokens": "max_tokens"}
SAMPLING: Final = frozenset(
    {"temperature", "top_p", "logprobs", "top_logprobs", "presence_penalty", "frequency_penalty", "logit_bias"}
)
"""OpenAI's models refuse these while they reason."""


class Rules(NamedTuple):
    """The rules of one family of models. With the defaults, a request is sent as it is written.

    Attributes:
        provider: Who makes the model; empty if its name does not say.
        token_limit: The name under which it takes the limit on its answer; empty for the name that the user gave.
        reasons: Whether it reasons if a request has no ``reasoning_effort``.
        optional_reasoning: Whether it takes ``reasoning_effort=none``.
        without_reasoning: The parameters that it refuses while it reasons.
        takes_n: Whether it takes ``n=1``.
        ignores: The parameters that it accepts, but that have no effect.
        breakpoints: Whether its prompt cache finds shared text only at a marker, and charges for each write.
        long_cache_write_factor: What a write with the longer lifetime costs, in input tokens; 0 if it has none.
        cache_tokens: The shortest start of a prompt that it caches.
        cache_control: Whether that marker is Anthropic's ``cache_control``, and not OpenAI's breakpoint.
    """

    provider: Literal["openai", "gemini", ""] = ""
    token_limit: str = ""
    reasons: bool = False
    optional_reasoning: bool = False
    without_reasoning: frozenset[str] = frozenset()
    takes_n: bool = True
    ignores: frozenset[str] = frozenset()
    breakpoints: bool = False
    long_cache_write_factor: float = 0.0
    cache_tokens: int = 1024
    cache_control: bool = False


UNKNOWN: Final = Rules()
_GPT_4: Final = Rules("openai")
_GPT_5: Final = Rules("openai", "max_completion_tokens", reasons=True, without_reasoning=SAMPLING)
_GPT_5_1: Final = _GPT_5._replace(reasons=False, optional_reasoning=True)
_GPT_5_4: Final = _GPT_5_1._replace(without_reasoning=SAMPLING | {"tools"})
_GPT_6: Final = _GPT_5_4._replace(reasons=True, takes_n=False, breakpoints=True, long_cache_write_factor=2.5)
_GPT_6_2: Final = _GPT_6._replace(optional_reasoning=False)
_GEMINI_2: Final = Rules("gemini", cache_tokens=4096)
_GEMINI_3: Final = _GEMINI_2._replace(reasons=True)
_GEMINI_3_5: Final = _GEMINI_3._replace(ignores=frozenset({"temperature", "top_p", "top_k"}))
RULES: Final = {
    **dict.fromkeys(("gpt-6-luna", "gpt-6-sol", "gpt-6.1-terra", "gpt-5.6"), _GPT_6),
    **dict.fromkeys(("gpt-6-astra", "gpt-6.1-sol", "gpt-6.2-sol", "gpt-6.2-astra", "gpt-6.3-astra"), _GPT_6_2),
    "gpt-5.5": _GPT_5._replace(optional_reasoning=True),
    "gpt-5.4": _GPT_5_4,
    **dict.fromkeys(("gpt-5.3", "gpt-5.2", "gpt-5.1"), _GPT_5_1),
    **dict.fromkeys(("gpt-5.5-pro", "gpt-5.4-pro", "gpt-5.2-pro", "gpt-5.1-codex"), _GPT_5),
    **dict.fromkeys(("gpt-5.3-chat", "gpt-5.2-chat", "gpt-5.1-chat", "gpt-5", "o4", "o3", "o1"), _GPT_5),
    **dict.fromkeys(("gpt-5-chat", "gpt-4.1", "gpt-4o", "gpt-4", "gpt-3.5"), _GPT_4),
    **dict.fromkeys(("gemini-3.8-flash", "gemini-3.7-flash", "gemini-3.6-flash", "gemini-3.5-flash"), _GEMINI_3_5),
    "gemini-3.5-flash-lite": _GEMINI_3_5._replace(reasons=False),
    "gemini-4": _GEMINI_3_5,
    "gemini": _GEMINI_3,
    **dict.fromkeys(("gemini-3.1-flash-lite", "gemini-2.5-flash-lite", "gemini-2.0", "gemini-1.5"), _GEMINI_2),
    "claude": Rules(breakpoints=True, cache_control=True, long_cache_write_factor=2.0),
}
"""By the start of a model's name, up to a hyphen. The longest start applies."""
_VENDOR: Final = re.compile(r"^(?:.*/)?(?:ft:|(?:[a-z-]+\.)?(?:openai|anthropic)\.)?")
_VARIANT: Final = re.compile(r"(-v?1:0|[:@].*)$")
_SNAPSHOT: Final = re.compile(r"-(\d{4}-\d\d-\d\d|\d{8}|latest)$")
_LATER_GPT: Final = re.compile(r"gpt-[6-9]\b")
_DEFAULTS: Final = {"temperature": (None, 1), "top_p": (None,)}


def plain_name(model: str) -> str:
    """Return a model's name without what a router, a cloud or a fine-tuning adds.

    Examples are ``openai/NAME``, ``us.anthropic.NAME-v1:0``, ``NAME@DATE`` and ``ft:NAME:ID``.
    """
    name = _VARIANT.sub("", _VENDOR.sub("", model.lower()))
    # Routers write Claude's version with a dot.
    return name.replace(".", "-") if name.startswith("claude-") else name


def undated_name(model: str) -> str:
    """Return the `plain_name` of a model without the date of its snapshot."""
    return _SNAPSHOT.sub("", plain_name(model))


def rules_of(model: str) -> Rules:
    """Return the rules for a model's name. A GPT that is newer than the table starts with those of GPT-6."""
    start = name = plain_name(model)
    while start and start not in RULES:
        start = start.rpartition("-")[0]
    return RULES.get(start) or (_GPT_6 if _LATER_GPT.match(name) else UNKNOWN)


def will_reason(params: Mapping[str, Any], rules: Rules) -> bool:
    """Return whether a model reasons about a request that is sent with these parameters."""
    effort = params.get(EFFORT)
    return rules.reasons if effort is None else bool(effort != "none")


def needing_no_reasoning(params: Mapping[str, Any], rules: Rules) -> list[str]:
    """Return the parameters that ask for something that the model refuses while it reasons."""
    names = sorted(rules.without_reasoning & params.keys())
    return [name for name in names if params[name] not in _DEFAULTS.get(name, (None, 0, [], {}))]


def apply_rules(body: Mapping[str, Any], rules: Rules) -> dict[str, Any]:
    """Return the body of a chat request in the form that the model takes. Nothing that affects the answer is dropped.

    Call this only just before sending: stored answers are found by what the user asked.
    """
    sent = dict(body)
    if name := rules.token_limit:
        limit = sent.pop(OTHER_LIMIT[name], None)
        if limit is not None and sent.get(name) is None:
            sent[name] = limit
    if not rules.takes_n and sent.get("n") == 1:
        del sent["n"]
    if rules.reasons and rules.optional_reasoning and sent.get(EFFORT) is None and needing_no_reasoning(sent, rules):
        sent[EFFORT] = "none"
    return sent
