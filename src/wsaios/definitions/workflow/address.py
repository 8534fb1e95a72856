"""URL templates that escape the values of ``${ … }``, so that a value cannot change the URL's structure."""

import re
from collections.abc import Mapping
from typing import Final
from urllib.parse import quote

from wsaios.definitions.workflow.budget import Budget, evaluate
from wsaios.definitions.workflow.template import Template, written
from wsaios.kernel.codec.json_value import JsonValue
from wsaios.kernel.errors import ExpressionFailed

_SERVER: Final = re.compile(r"([A-Za-z][A-Za-z0-9+.-]*:)?+(//)?+[^/?#]*[/?#]")
"""Matches the scheme and host, up to the start of the path, query or fragment."""


class UrlTemplate(Template):
    """A URL template that percent-encodes every value after the host, including slashes.

    A value before the path, or one that forms the entire URL, is inserted unchanged. An example is `input.base` in
    ``${input.base}/items/${item}``.
    """

    def fill(self, context: Mapping[str, JsonValue], budget: Budget | None = None) -> JsonValue:
        """Return the URL with its expressions evaluated in `context`.

        Raises:
            ExpressionFailed: an expression cannot be evaluated, or yields ``.`` or ``..`` after the host.
        """
        if self.whole:
            return super().fill(context, budget)
        text = ""
        before = ""
        for part in self.parts:
            if isinstance(part, str):
                text = text + part
                before = before + part
                continue
            value = written(evaluate(part, context, budget))
            if _SERVER.match(before):
                if value in {".", ".."}:
                    raise ExpressionFailed(part.source, f"{value!r} would change the path of the URL")
                value = quote(value, safe="")
            text = text + value
            before = before + "x"
        return text
