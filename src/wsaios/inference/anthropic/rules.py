"""What each Claude model accepts. Sources: Anthropic's migration guides, and the model profiles of Pydantic AI."""

import re
from typing import Final, Literal, NamedTuple


class SchemaLimits(NamedTuple):
    """The most that the strict tools and the output format of one request may have together."""

    tools: int = 20
    optional_parameters: int = 24
    union_parameters: int = 16


class Rules(NamedTuple):
    """The rules of one model. The defaults are those of the newest.

    Attributes:
        thinking: The accepted types of ``thinking``. The first applies if a request has none.
        efforts: The accepted values of ``output_config.effort``.
        top_effort_needs_thinking: Whether an effort above ``high`` is refused while thinking is off.
        sampling: How many of ``temperature`` and ``top_p`` it takes in one request. With none, it has no ``top_k``.
        forced_tools: Whether ``tool_choice`` can force a call. That is never possible with a thinking budget.
        prefill: Whether it continues an assistant's turn at the end of a conversation, unless it thinks.
        binds_thinking: Whether it refuses a thinking block if anything before that block has changed.
        schemas: None if it can enforce no schema.
    """

    thinking: tuple[str, ...] = ("adaptive",)
    efforts: tuple[str, ...] = ("low", "medium", "high", "xhigh", "max")
    top_effort_needs_thinking: bool = False
    sampling: Literal["both", "one", "none"] = "none"
    forced_tools: bool = False
    prefill: bool = False
    binds_thinking: bool = True
    schemas: SchemaLimits | None = SchemaLimits()


_NEWEST: Final = Rules()
_V5: Final = Rules(("adaptive", "disabled"), forced_tools=True, binds_thinking=False)
_V4_7: Final = _V5._replace(thinking=("disabled", "adaptive"))
_V4_6: Final = _V4_7._replace(
    thinking=("disabled", "adaptive", "enabled"), efforts=("low", "medium", "high", "max"), sampling="one"
)
_V4_5: Final = _V4_6._replace(thinking=("disabled", "enabled"), efforts=(), prefill=True)
_V4: Final = _V4_5._replace(sampling="both", schemas=None)
RULES: Final = {
    **dict.fromkeys(("opus-5-6", "sonnet-5-6", "opus-5-5", "fable-5-2", "fable-5-1", "mythos-5-2"), _NEWEST),
    "mythos-5-1": Rules(binds_thinking=False),
    "sonnet-5-5": Rules(("adaptive", "between_tools"), top_effort_needs_thinking=True),
    "haiku-5-5": _V5._replace(top_effort_needs_thinking=True, binds_thinking=True),
    **dict.fromkeys(("fable-5", "mythos-5"), _V5._replace(thinking=("adaptive",))),
    "mythos-preview": _V4_6._replace(thinking=("adaptive", "enabled"), sampling="both"),
    "opus-5": _V5._replace(top_effort_needs_thinking=True),
    "sonnet-5": _V5,
    **dict.fromkeys(("opus-4-8", "opus-4-7"), _V4_7),
    **dict.fromkeys(("opus-4-6", "sonnet-4-6"), _V4_6),
    "opus-4-5": _V4_5._replace(efforts=("low", "medium", "high")),
    **dict.fromkeys(("sonnet-4-5", "haiku-4-5", "opus-4-1"), _V4_5),
    **dict.fromkeys(("opus-4", "opus-4-0", "4-opus", "sonnet-4", "sonnet-4-0", "4-sonnet", "3-7-sonnet"), _V4),
    **dict.fromkeys(("3-5-sonnet", "3-5-haiku", "3-opus", "3-sonnet", "3-haiku"), _V4._replace(thinking=("disabled",))),
}
"""By the model's name, without ``claude-`` and its date."""
_NAME: Final = re.compile(r"claude-(.+?)(?:-\d{8}|-latest)?(?:-v\d+)?(?:[@:\[].*)?$")


def rules_of(model: str) -> Rules | None:
    """Return a model's rules, or None if it is not Claude. A cloud's prefix and version are ignored."""
    return _listed_rules(model) or (_NEWEST if model.startswith("claude-") else None)


def is_known(model: str) -> bool:
    """Return whether `RULES` lists a model."""
    return _listed_rules(model) is not None


def _listed_rules(model: str) -> Rules | None:
    match = _NAME.search(model)
    return RULES.get(match[1].replace(".", "-")) if match else None
