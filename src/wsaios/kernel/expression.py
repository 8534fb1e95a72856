"""The port for expressions, which are compiled once and evaluated over JSON values at a bounded cost."""

from collections.abc import Mapping
from typing import NamedTuple, Protocol

from wsaios.kernel.codec.json_value import JsonValue


class Reference(NamedTuple):
    """A context value that an expression reads.

    The `path` of ``steps.a.result.rows[0]`` is ``("steps", "a", "result", "rows")``. `position` is the 0-based
    character offset of the reference in the expression. If the path is followed by the name of a context value in
    brackets, as in ``input.rows[index]``, `subscript` is that name.
    """

    path: tuple[str, ...]
    position: int
    subscript: str = ""


class ListSources(NamedTuple):
    """The paths that an expression reads to make a list's elements. It omits conditions on the list as a whole.

    Attributes:
        lists: What it filters, maps, joins or returns. A literal list has its tokens as its path.
        values: What a ``map`` puts into the elements.
        element_tests: What it only tests for each element, as in the condition of a ``filter``.
    """

    lists: set[tuple[str, ...]]
    values: set[tuple[str, ...]]
    element_tests: set[tuple[str, ...]]


class Expression(Protocol):
    """A compiled expression."""

    @property
    def source(self) -> str:
        """The source text."""

    @property
    def references(self) -> tuple[Reference, ...]:
        """The context values that the expression reads, in source order."""

    def evaluate(self, context: Mapping[str, JsonValue]) -> JsonValue:
        """Return the value of the expression in `context`.

        Raises:
            ExpressionFailed: it cannot be evaluated in this context, or would exceed the cost limit.
        """


class Expressions(Protocol):
    """An expression language."""

    @property
    def spent(self) -> int:
        """The estimated total cost of all evaluations so far, in units of about 50 ns."""

    def compile(self, source: str) -> Expression:
        """Compile an expression.

        Raises:
            InvalidExpression: the source is invalid, or evaluating it could exceed the cost limit.
        """

    def list_sources(self, source: str) -> ListSources:
        """Return what a valid expression reads to make the elements of its list."""

    def real_forms(self, source: str) -> tuple[str, str]:
        """Return two forms of a valid expression in which ``/`` keeps its remainder.

        The first is for a context whose numbers are all doubles. The second converts only the operands of ``/``, so it
        also serves where integers are needed, as for an index or a remainder.
        """


class RuleExpressions(Expressions, Protocol):
    """An expression language that can tell which parts of a long list a condition needs."""

    def element_reads(self, source: str, reference: Reference) -> set[tuple[str, ...]]:
        """Return the paths that are read in the elements of the list at `reference`. An empty path means all."""
