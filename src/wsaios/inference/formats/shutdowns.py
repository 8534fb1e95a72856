"""The days on which providers shut models down.

Sources: the openai package and Pydantic AI's deprecations, and for the clouds the dates in LiteLLM's list of models.

Azure and Vertex have their own dates here, but Bedrock doesn't.
"""

from collections.abc import Mapping
from datetime import date, timedelta
from typing import Final, NamedTuple

from wsaios.inference.formats.model_rules import plain_name, undated_name

_NOTICE: Final = timedelta(days=90)


class Shutdown(NamedTuple):
    """When a provider ends a model on its own API, and which model it recommends instead, if any."""

    provider: str
    day: date
    successor: str


_ANNOUNCED: Final = (
    ("OpenAI", "2026-10-23", "gpt-5.6-luna", ("gpt-4.1-nano",)),
    ("OpenAI", "2026-10-23", "gpt-5.6-terra", ("gpt-3.5-turbo", "o4-mini")),
    ("OpenAI", "2026-10-23", "gpt-5.6-sol", ("gpt-4", "gpt-4-turbo", "gpt-4o-2024-05-13", "o1", "o1-pro", "o3-mini")),
    ("OpenAI", "2026-12-11", "gpt-6-luna", ("gpt-5-nano",)),
    ("OpenAI", "2026-12-11", "gpt-6.1-terra", ("gpt-5-mini",)),
    ("OpenAI", "2026-12-11", "gpt-6.1-sol", ("gpt-5", "gpt-5-pro", "o3", "o3-pro")),
    ("OpenAI", "2027-01-14", "gpt-6-luna", ("gpt-4o", "gpt-4o-mini", "gpt-4.1", "gpt-4.1-mini")),
    ("OpenAI", "2027-01-20", "gpt-audio-1.5", ("gpt-audio", "gpt-audio-mini")),
    ("OpenAI", "2027-04-01", "gpt-6-luna", ("gpt-5.4-nano",)),
    ("OpenAI", "2027-04-01", "gpt-6-sol", ("gpt-5.1", "gpt-5.3-codex")),
    ("Anthropic", "2026-02-19", "claude-haiku-4-5-20251001", ("claude-3-5-haiku",)),
    ("Anthropic", "2026-02-19", "claude-sonnet-5-5", ("claude-3-7-sonnet",)),
    ("Anthropic", "2026-04-20", "claude-haiku-4-5-20251001", ("claude-3-haiku",)),
    ("Anthropic", "2026-06-15", "claude-sonnet-5-5", ("claude-sonnet-4",)),
    ("Anthropic", "2026-06-15", "claude-opus-4-8", ("claude-opus-4",)),
    ("Anthropic", "2026-08-05", "claude-opus-4-8", ("claude-opus-4-1",)),
    ("Anthropic", "2026-11-30", "claude-sonnet-5-5", ("claude-sonnet-4-5",)),
    ("Anthropic", "2027-01-22", "claude-opus-5-5", ("claude-opus-4-5",)),
    ("Google", "2026-12-01", "gemini-3.5-flash-lite", ("gemini-2.5-flash",)),
    ("Google", "2026-12-01", "gemini-3.8-flash", ("gemini-2.5-pro",)),
    ("Alibaba", "2027-03-01", "", ("qwen-plus",)),
)
SHUTDOWNS: Final = {
    name: Shutdown(provider, date.fromisoformat(day), successor)
    for provider, day, successor, names in _ANNOUNCED
    for name in names
}
"""By the model's name. An entry also covers the model's dated snapshots, unless they have their own."""
_ON_AZURE: Final = {
    "2026-06-29": ("gpt-5-chat", "gpt-5.1-chat", "gpt-5.2-chat", "gpt-5.3-chat"),
    "2026-11-19": ("o1", "o3", "o3-mini", "o3-pro", "o4-mini"),
    "2026-12-01": ("claude-sonnet-4-5",),
    "2027-01-14": ("gpt-4o-2024-05-13",),
    "2027-02-02": ("claude-opus-4-6",),
    "2027-02-09": ("gpt-5", "gpt-5-nano"),
    "2027-02-10": ("claude-sonnet-4-6",),
    "2027-02-22": ("claude-haiku-4-5", "claude-opus-4-5"),
    "2027-03-02": ("gpt-audio",),
    "2027-04-06": ("claude-opus-4-7",),
    "2027-04-07": ("gpt-5-pro",),
    "2027-04-14": ("gpt-4o", "gpt-4o-mini", "gpt-4.1", "gpt-4.1-mini", "gpt-4.1-nano"),
    "2027-06-08": ("gpt-5.2",),
    "2027-06-30": ("claude-sonnet-5",),
    "2027-07-08": ("claude-opus-5",),
    "2027-07-13": ("gpt-5-mini", "gpt-5.1"),
    "2027-09-01": ("claude-opus-4-8",),
    "2027-09-02": ("gpt-5.4",),
    "2027-09-07": ("gpt-5.4-pro",),
    "2027-09-18": ("claude-opus-5-5",),
    "2027-09-21": ("gpt-5.4-mini", "gpt-5.4-nano"),
    "2027-09-29": ("claude-haiku-5-5", "claude-sonnet-5-5"),
    "2027-10-26": ("gpt-5.5", "gpt-6.1-terra"),
    "2027-11-17": ("gpt-6.2-astra", "gpt-6.2-sol"),
    "2028-01-11": ("gpt-5.6-luna", "gpt-5.6-sol", "gpt-5.6-terra", "gpt-6-astra"),
    "2028-03-11": ("gpt-6-luna", "gpt-6-sol", "gpt-6.1-sol"),
}
_ON_VERTEX: Final = {
    "2026-02-19": ("claude-3-5-sonnet",),
    "2026-06-01": ("gemini-2.0-flash", "gemini-2.0-flash-lite"),
    "2026-07-05": ("claude-3-5-haiku",),
    "2026-08-23": ("claude-3-haiku",),
    "2026-10-20": ("gemini-2.5-flash", "gemini-2.5-flash-lite", "gemini-2.5-pro"),
    "2026-11-30": ("claude-sonnet-4-5",),
    "2027-01-22": ("claude-opus-4-5",),
    "2027-01-28": ("gemini-3.6-flash", "gemini-3.7-flash"),
    "2027-02-28": ("claude-haiku-4-5",),
}
_CLOUD_SUCCESSORS: Final = {
    **dict.fromkeys(("gpt-4o", "gpt-4o-mini"), "gpt-6-luna"),
    **dict.fromkeys(("gemini-2.5-flash", "gemini-2.5-pro"), "gemini-3.8-flash"),
}


def _schedule(cloud: str, names_by_day: Mapping[str, tuple[str, ...]]) -> dict[str, Shutdown]:
    return {
        name: Shutdown(cloud, date.fromisoformat(day), _CLOUD_SUCCESSORS.get(name, ""))
        for day, names in names_by_day.items()
        for name in names
    }


_BY_CLOUD: Final = {"Azure": _schedule("Azure", _ON_AZURE), "Vertex": _schedule("Vertex", _ON_VERTEX)}
"""Each cloud keeps a schedule of its own. That of Bedrock is not known."""


def shutdown_of(model: str, cloud: str | None = None) -> Shutdown | None:
    """Return the announced end of a model on a cloud, or else at its provider; None if none is known."""
    table = SHUTDOWNS if cloud is None else _BY_CLOUD.get(cloud, {})
    return table.get(plain_name(model)) or table.get(undated_name(model))


def shutdown_warning(model: str, today: date, cloud: str | None = None) -> str | None:
    """Return a warning if a model has been shut down, or will be within 90 days."""
    shutdown = shutdown_of(model, cloud)
    if shutdown is None or shutdown.day > today + _NOTICE:
        return None
    text = f"{shutdown.provider} {'shut' if shutdown.day <= today else 'will shut'} down {model} on {shutdown.day}"
    return f"{text}; its successor is {shutdown.successor}" if shutdown.successor else text
