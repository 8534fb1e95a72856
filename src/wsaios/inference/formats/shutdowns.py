"""The days on which providers shut models down. Sources: the openai package, and Pydantic AI's deprecations."""

import re
from datetime import date, timedelta
from typing import Final, NamedTuple

from wsaios.inference.formats.model_rules import plain_name

_NOTICE: Final = timedelta(days=90)
_SNAPSHOT: Final = re.compile(r"-(\d{4}-\d\d-\d\d|\d{8}|latest)$")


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
_ON_AZURE: Final = {"gpt-4o-mini": Shutdown("Azure", date(2027, 4, 14), "gpt-6-luna")}
"""Azure keeps a schedule of its own."""


def shutdown_of(model: str, *, on_azure: bool = False) -> Shutdown | None:
    """Return the announced end of a model, or None if none is known."""
    name = plain_name(model)
    table = _ON_AZURE if on_azure else SHUTDOWNS
    return table.get(name) or table.get(_SNAPSHOT.sub("", name))


def shutdown_warning(model: str, today: date, *, on_azure: bool = False) -> str | None:
    """Return a warning if a model has been shut down, or will be within 90 days."""
    shutdown = shutdown_of(model, on_azure=on_azure)
    if shutdown is None or shutdown.day > today + _NOTICE:
        return None
    text = f"{shutdown.provider} {'shut' if shutdown.day <= today else 'will shut'} down {model} on {shutdown.day}"
    return f"{text}; its successor is {shutdown.successor}" if shutdown.successor else text
