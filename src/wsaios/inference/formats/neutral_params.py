"""The OpenAI request parameters that ask for nothing, which a model with another API can ignore."""

from collections.abc import Mapping
from typing import Any, Final

_BOOKKEEPING: Final = frozenset(
    {
        *("user", "safety_identifier", "metadata", "client_metadata", "store", "service_tier"),
        *("prompt_cache_key", "prompt_cache_retention", "prompt_cache_options"),
        *("stream", "stream_options", "encoding_format"),
    }
)
"""These do not change the answer, whatever their value."""
_NEUTRAL_VALUES: Final[Mapping[str, object]] = {
    "n": 1,
    "best_of": 1,
    "echo": False,
    "suffix": "",
    "frequency_penalty": 0,
    "presence_penalty": 0,
    "logit_bias": {},
    "top_logprobs": 0,
    "tools": [],
    "functions": [],
    "modalities": ["text"],
    "response_format": {"type": "text"},
    "reasoning_effort": "none",
    "verbosity": "medium",
}
_TOOL_CHOICES: Final = ("tool_choice", "function_call")


def neutral_value(name: str) -> object:
    """Return the value with which a parameter asks for nothing; None if only a null does."""
    return False if name == "logprobs" else _NEUTRAL_VALUES.get(name)


def effective_params(params: Mapping[str, Any]) -> dict[str, Any]:
    """Return the parameters that ask for something. A null counts as absent."""
    given = {
        name: value
        for name, value in params.items()
        if value is not None and name not in _BOOKKEEPING and value != _NEUTRAL_VALUES.get(name)
    }
    # In the completions API, `logprobs` is a number, and 0 asks for those of the generated tokens.
    if given.get("logprobs") is False:
        del given["logprobs"]
    if given.get("stop") in ("", []):
        del given["stop"]
    if "tools" not in given and "functions" not in given:
        given.pop("parallel_tool_calls", None)
        return {
            name: setting
            for name, setting in given.items()
            if name not in _TOOL_CHOICES or setting not in ("none", "auto")
        }
    return given
