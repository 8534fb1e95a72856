"""Recognise Django's time zone and language among context variables, without importing Django.

All of Django's variables have the same name. The others, such as that of its caches, it sets whenever it needs them.
"""

import sys
from contextlib import suppress
from datetime import tzinfo
from typing import Any, Final

DJANGO_VARIABLE: Final = "asgiref.local"


def setting_in(storage: Any) -> str | None:
    """Return which setting a variable's value holds, or None if it is neither a time zone nor a language."""
    value = _value_in(storage)
    if isinstance(value, tzinfo):
        return "Django's time zone"
    return "Django's language" if hasattr(type(value), "to_language") else None


def is_active(storage: Any) -> bool:
    """Return whether the current context has this time zone or language too, as its own or as the default."""
    value = _value_in(storage)
    # Django raises an error if its settings are missing or invalid.
    with suppress(Exception):
        if isinstance(value, tzinfo):
            return str(value) == str(sys.modules["django.utils.timezone"].get_current_timezone())
        return bool(value.to_language() == sys.modules["django.utils.translation"].get_language().lower())
    return False


def _value_in(storage: Any) -> Any:
    # Older versions of asgiref store the dict itself.
    attributes = getattr(storage, "data", storage)
    return attributes.get("value") if isinstance(attributes, dict) else None
