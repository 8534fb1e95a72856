"""Classify how a model's answer ended, whichever backend it came from and whether or not it was streamed."""

from collections.abc import Iterable
from enum import IntEnum
from typing import Final

from wsaios.kernel.cut_off import TOKEN_LIMIT_REASONS
from wsaios.kernel.ports.model import ModelOutput


class Ending(IntEnum):
    """How an answer ended. A greater value is worse.

    Attributes:
        WHOLE: The model finished its answer.
        TOOL_CALL: It finished by asking for tools to be called.
        UNKNOWN: The finish reason is not in our table, so the answer may be incomplete.
        CUT_OFF: A token limit ended it, and would do so again.
        REFUSED: The model or a content filter declined.
        BROKEN_OFF: The provider failed while generating. Another call may succeed.
    """

    WHOLE = 0
    TOOL_CALL = 1
    UNKNOWN = 2
    CUT_OFF = 3
    REFUSED = 4
    BROKEN_OFF = 5


_DIALECTS: Final = (
    ("All", Ending.CUT_OFF, TOKEN_LIMIT_REASONS),
    ("OpenAI", Ending.WHOLE, ("stop", "completed")),
    ("OpenAI", Ending.TOOL_CALL, ("tool_calls", "function_call")),
    ("OpenAI", Ending.REFUSED, ("content_filter",)),
    ("OpenAI", Ending.BROKEN_OFF, ("failed", "cancelled")),
    ("Anthropic", Ending.WHOLE, ("end_turn", "stop_sequence")),
    ("Anthropic", Ending.TOOL_CALL, ("tool_use",)),
    ("Anthropic", Ending.REFUSED, ("refusal",)),
    ("Anthropic", Ending.BROKEN_OFF, ("schema_enforcement_failed",)),
    ("DeepSeek", Ending.BROKEN_OFF, ("insufficient_system_resource",)),
    ("Gemini", Ending.REFUSED, ("safety", "recitation", "prohibited_content", "blocklist", "spii")),
    ("GLM", Ending.REFUSED, ("sensitive",)),
    ("GLM", Ending.BROKEN_OFF, ("network_error",)),
    ("OpenRouter", Ending.BROKEN_OFF, ("error",)),
    ("Text Generation Inference, Together", Ending.WHOLE, ("eos_token", "eos")),
    ("vLLM", Ending.BROKEN_OFF, ("abort", "repetition")),
)
"""Who sends them, what they mean, and the finish reasons in lower case."""
_BY_REASON: Final = {reason: ending for _, ending, reasons in _DIALECTS for reason in reasons}
_INCOMPLETE: Final = frozenset({Ending.CUT_OFF, Ending.UNKNOWN, Ending.BROKEN_OFF})


def ending_of_reason(finish_reason: object) -> Ending:
    """Classify a finish reason. Case is ignored, and so is a detail after a colon. A missing one counts as whole."""
    if not finish_reason:
        return Ending.WHOLE
    return _BY_REASON.get(str(finish_reason).partition(":")[0].strip().lower(), Ending.UNKNOWN)


def worst_reason(finish_reasons: Iterable[str | None]) -> str | None:
    """Return the finish reason that describes a response with several choices or chunks; None if none has one."""
    return max(filter(None, finish_reasons), key=ending_of_reason, default=None)


def ending_of(output: ModelOutput) -> Ending:
    """Classify an answer. Some providers end a tool call or a refusal with ``stop``, so its content counts too."""
    if output.finish_reason == "stop" and not (output.refusal or output.tool_calls):
        return Ending.WHOLE
    by_content = Ending.WHOLE
    if output.refusal:
        by_content = Ending.REFUSED
    elif output.tool_calls:
        by_content = Ending.TOOL_CALL
    return max(by_content, ending_of_reason(output.finish_reason))


def may_be_incomplete(output: ModelOutput) -> bool:
    """Return whether a result has to be marked as truncated."""
    return ending_of(output) in _INCOMPLETE


def is_reusable(output: ModelOutput) -> bool:
    """Return whether an answer may be given to an identical request."""
    return ending_of(output) not in {Ending.UNKNOWN, Ending.BROKEN_OFF}
