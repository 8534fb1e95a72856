"""The address of a call with ``${ … }`` in it: values are parts of it, and cannot make another one of it."""

import re
from collections.abc import Mapping
from typing import Final
from urllib.parse import quote

from wsaios.kernel.codec.json_value import JsonValue
from wsaios.kernel.errors import ExpressionFailed
from wsaios.planning.workflow.template import Template, written

_SERVER: Final = re.compile(r"([A-Za-z][A-Za-z0-9+.-]*:)?+(//)?+[^/?#]*[/?#]")
"""What stands before a path or a query."""


class UrlTemplate(Template):
    """A text with expressions in it. Values behind the name of the server are encoded, slashes too.

    What stands before that, or is the whole address, is taken as it is: ``${input.base}/items/${item}``.
    """

    def fill(self, context: Mapping[str, JsonValue]) -> JsonValue:
        """The address over a context.

        Raises:
            ExpressionFailed: an expression has no value, or one that leads to another folder.
        """
        if self.whole:
            return super().fill(context)
        text, before = "", ""
        for part in self.parts:
            if isinstance(part, str):
                text, before = text + part, before + part
                continue
            value = written(part.evaluate(context))
            if _SERVER.match(before):
                if value in {".", ".."}:
                    raise ExpressionFailed(part.source, f"{value!r} would lead to another address")
                value = quote(value, safe="")
            text, before = text + value, before + "x"
        return text
