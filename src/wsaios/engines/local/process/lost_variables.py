"""Notice when a handler runs without a context variable that one of its earlier calls had set.

That happens to set-up that runs once in a process, such as a cached function that loads a model. Variables that an
``async`` handler or its steps set are not noticed. An object that an import has set is shared between calls, so a
change made to it in place reaches later calls.
"""

import decimal
import logging
import sys
from contextlib import suppress
from contextvars import Context, ContextVar
from datetime import tzinfo
from typing import Any, Final

from wsaios.engines.local.process.decimal_settings import DECIMAL_CONTEXT, settings_of
from wsaios.engines.local.process.wire import LogMessage
from wsaios.kernel.codec.text import storable
from wsaios.kernel.ports.engine import Ended, Verdict

_MISSING: Final = object()
_OWN_PREFIX: Final = "wsaios_"
"""Begins the names of the variables that this package sets in a call."""
_CONTENTS: Final = {
    "format_options": "NumPy's print options",
    "numpy.ufunc.extobj": "NumPy's error options",
    "current_context": "OpenTelemetry's context",
}
"""What well-known libraries keep in variables whose names do not say so."""
_FLASK_ERRORS: Final = {
    "'flask.app_ctx'": "Working outside of application context",
    "'flask.request_ctx'": "Working outside of request context",
}

_DJANGO_VARIABLE: Final = "asgiref.local"


class LostVariables:
    """Remembers which variables the calls of each handler have left set in this process."""

    def __init__(self) -> None:
        # They are kept by name, because a library may create a new variable in every call.
        self._set_earlier: dict[str, set[str]] = {}

    def after_call(self, handler: str, start: Context, end: Context, outcomes: list[Ended]) -> list[str]:
        """Return the names of the variables that an earlier call had set and this one has not.

        `start` and `end` have the call's variables, and the current context has those that the next call gets.
        """
        changed = [variable for variable, value in end.items() if _has_changed(variable, value, start)]
        earlier = self._set_earlier.setdefault(handler, set())
        unset = earlier - {_name_of(variable, end[variable]) for variable in changed}
        lost = sorted(name for name in unset if any(_ran_without(name, outcome) for outcome in outcomes))
        earlier.difference_update(lost)
        for variable in changed:
            if not _reaches_next_call(variable, end[variable]):
                earlier.add(_name_of(variable, end[variable]))
        return lost


def warning_of(handler: str, variable: str) -> LogMessage:
    """Return the log record for a variable that a handler has lost."""
    message = (
        f"{handler} ran without the context variable {variable}, which one of its earlier calls had set; in a process "
        "lane each call has its own variables, so if every call needs it, set it in each call or at the top of a module"
    )
    return LogMessage("wsaios", logging.WARNING, message, __file__, 0, None, {})


def _ran_without(name: str, outcome: Ended) -> bool:
    """Return whether a call succeeded, or failed for lack of the variable. Others may have ended before setting it."""
    if outcome.verdict is Verdict.SUCCEEDED:
        return True
    error_text = _FLASK_ERRORS.get(name, f"<ContextVar name={name}")
    return outcome.failure is not None and error_text in outcome.failure.message


def _name_of(variable: ContextVar[Any], value: Any) -> str:
    if variable is DECIMAL_CONTEXT:
        return "that holds the settings of decimal"
    if variable.name == _DJANGO_VARIABLE:
        return f"that holds {_django_setting_in(value)}"
    name = repr(storable(variable.name))
    return f"{name} (usually {_CONTENTS[variable.name]})" if variable.name in _CONTENTS else name


def _django_setting_in(storage: Any) -> str | None:
    """Return which of Django's settings a variable's value holds, or None if it is neither a time zone nor a language.

    This does not import Django. All of Django's variables have the same name. The others, such as that of its caches,
    it sets whenever it needs them.
    """
    value = _django_value_in(storage)
    if isinstance(value, tzinfo):
        return "Django's time zone"
    return "Django's language" if hasattr(type(value), "to_language") else None


def _is_active_in_django(storage: Any) -> bool:
    """Return whether the current context has this time zone or language too, as its own or as the default."""
    value = _django_value_in(storage)
    # Django raises an error if its settings are missing or invalid.
    with suppress(Exception):
        if isinstance(value, tzinfo):
            return str(value) == str(sys.modules["django.utils.timezone"].get_current_timezone())
        return bool(value.to_language() == sys.modules["django.utils.translation"].get_language().lower())
    return False


def _django_value_in(storage: Any) -> Any:
    # Older versions of asgiref store the dict itself.
    attributes = getattr(storage, "data", storage)
    return attributes.get("value") if isinstance(attributes, dict) else None


def _has_changed(variable: ContextVar[Any], value: Any, start: Context) -> bool:
    if variable is DECIMAL_CONTEXT:
        return not _reaches_next_call(variable, value)
    if variable.name == _DJANGO_VARIABLE and _django_setting_in(value) is None:
        return False
    return value is not start.get(variable, _MISSING) and not variable.name.startswith(_OWN_PREFIX)


def _reaches_next_call(variable: ContextVar[Any], value: Any) -> bool:
    """Return whether the next call reads this value too, because an import has set it or because it is the default."""
    if variable is DECIMAL_CONTEXT:
        return settings_of(value) == settings_of(variable.get(decimal.DefaultContext))
    if variable.name == _DJANGO_VARIABLE:
        return _is_active_in_django(value)
    try:
        return variable.get() is value
    except LookupError:
        return False
