"""Tell what valid expressions read, without the CEL library, which a client may lack."""

from collections.abc import Mapping

from wsaios.kernel.codec.json_value import JsonValue
from wsaios.kernel.errors import ExpressionFailed
from wsaios.kernel.expression import ListSources
from wsaios.scheduler.expressions.list_sources import list_sources
from wsaios.scheduler.expressions.real_numbers import real_forms
from wsaios.scheduler.expressions.scan import scan


class Outline:
    """An expression of which only the references are known."""

    def __init__(self, source: str) -> None:
        self.source = source
        self.references = tuple(scan(source).references)

    def evaluate(self, context: Mapping[str, JsonValue]) -> JsonValue:  # noqa: ARG002  # implements `Expression`
        """Raise `ExpressionFailed`."""
        raise ExpressionFailed(self.source, "it has not been compiled")


class Outlines:
    """Implements `Expressions` for the stored definitions, which a scheduler has validated."""

    spent = 0

    def compile(self, source: str) -> Outline:
        """Find the references of an expression."""
        return Outline(source)

    def list_sources(self, source: str) -> ListSources:
        """Return what a valid expression reads to make the elements of its list."""
        return list_sources(source)

    def real_forms(self, source: str) -> tuple[str, str]:
        """Return the two forms of a valid expression in which ``/`` keeps its remainder."""
        return real_forms(source)
