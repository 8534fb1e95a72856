"""Report the expressions whose null is inserted into a template as the text "null"."""

from collections.abc import Mapping
from typing import Any, Final

from wsaios.definitions.workflow.template import Template
from wsaios.kernel.codec.json_value import JsonValue
from wsaios.kernel.expression import Expression

ON_NULL: Final = "on null"
"""A key of the context that no expression can name. Its function is called with the source of such an expression."""


class _ReportingExpression:
    def __init__(self, expression: Expression) -> None:
        self.source = expression.source
        self.references = expression.references
        self._expression = expression

    def evaluate(self, context: Mapping[str, Any]) -> JsonValue:
        value = self._expression.evaluate(context)
        if value is None and ON_NULL in context:
            context[ON_NULL](self.source)
        return value


def reporting_nulls(value: Any, *, is_text: bool = False) -> Any:
    """Return a copy of a prepared value whose templates report to `ON_NULL`.

    A template that is a single expression keeps the type of its value, so it reports only if the value `is_text`.
    """
    if isinstance(value, Template) and (is_text or not value.whole):
        parts = tuple(part if isinstance(part, str) else _ReportingExpression(part) for part in value.parts)
        return Template(parts, value.whole)
    if isinstance(value, dict):
        return {key: reporting_nulls(member) for key, member in value.items()}
    if isinstance(value, list):
        return [reporting_nulls(element) for element in value]
    return value
