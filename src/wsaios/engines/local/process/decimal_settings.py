"""Read the settings of `decimal`, which creates its context at its first use and then changes it in place."""

import decimal
from contextvars import Context, ContextVar
from typing import Any, Final, NamedTuple

_ATTRIBUTES: Final = ("prec", "rounding", "Emin", "Emax", "capitals", "clamp")

DecimalSettings = dict[str | type[decimal.DecimalException], Any]
"""The value of each attribute by its name, and of each trap by its signal. Flags are no settings."""


def _find_variable() -> ContextVar[decimal.Context]:
    context = Context()
    context.run(decimal.getcontext)
    # A Python that is built without this variable keeps one context for each thread.
    return next(iter(context), ContextVar("unused"))


DECIMAL_CONTEXT: Final = _find_variable()


class DecimalChange(NamedTuple):
    """The settings of a context before and after an import."""

    context: decimal.Context
    before: DecimalSettings
    after: DecimalSettings

    def lasting_settings(self) -> DecimalSettings:
        """Return what the import has set, except where the importing code has restored the earlier value."""
        current = settings_of(self.context)
        return {key: value for key, value in self.after.items() if self.before[key] not in (value, current[key])}


def settings_of(context: decimal.Context) -> DecimalSettings:
    """Return a copy of a context's settings."""
    settings: DecimalSettings = {name: getattr(context, name) for name in _ATTRIBUTES}
    settings.update(context.traps.copy().items())
    return settings


def apply_settings(settings: DecimalSettings) -> None:
    """Change these settings of the current context."""
    for key, value in settings.items():
        if isinstance(key, str):
            setattr(decimal.getcontext(), key, value)
        else:
            decimal.getcontext().traps[key] = value
