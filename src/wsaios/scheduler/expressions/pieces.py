"""Evaluate ``map`` and ``filter`` over long lists in chunks, because the library copies its result per element."""

from collections.abc import Callable, Mapping
from typing import Final, NamedTuple

from wsaios.kernel.codec.json_value import JsonValue
from wsaios.kernel.errors import ExpressionFailed
from wsaios.kernel.expression import Expression, Reference
from wsaios.scheduler.expressions.cost import too_long
from wsaios.scheduler.expressions.indexing import unused
from wsaios.scheduler.expressions.scan import Scan

_PIECE: Final = 32


class Pipeline(NamedTuple):
    """A context value and the source range of the chain of ``map`` and ``filter`` calls applied to it."""

    over: Reference
    start: int
    end: int


def pipes_in(source: str, seen: Scan) -> list[Pipeline]:
    """Return the pipelines that are not inside another macro."""
    pipes: list[Pipeline] = []
    for macro in seen.macros:
        if macro.outer >= 0 or macro.kind not in {"map", "filter"}:
            continue
        if pipes and not source[pipes[-1].end : macro.start].strip():
            pipes[-1] = pipes[-1]._replace(end=macro.end)
        elif macro.over is not None and not (pipes and macro.over == pipes[-1].over):
            pipes.append(Pipeline(macro.over, macro.start, macro.end))
    return pipes


class Piecewise:
    """An expression that is evaluated whole if possible, and otherwise with its long pipelines run in chunks."""

    def __init__(
        self,
        whole: Expression,
        pipes: list[Pipeline],
        compiled: Callable[[str], Expression],
        spent: Callable[[], int],
        max_steps: int,
    ) -> None:
        """Wrap `whole`. All chunks of one evaluation together may add `max_steps` to the counter `spent`."""
        self.source = whole.source
        self.references = whole.references
        self._whole = whole
        self._pipes = pipes
        self._compiled = compiled
        self._spent = spent
        self._max_steps = max_steps

    def evaluate(self, context: Mapping[str, JsonValue]) -> JsonValue:
        """Evaluate the expression.

        Raises:
            ExpressionFailed: the evaluation fails, or costs too much even in chunks.
        """
        try:
            return self._whole.evaluate(context)
        except ExpressionFailed:
            long = {pipe: rows for pipe in self._pipes if len(rows := _rows(pipe.over, context)) > _PIECE}
            if not long:
                raise
        return self._in_pieces(long, dict(context))

    def _in_pieces(self, long: Mapping[Pipeline, list[JsonValue]], values: dict[str, JsonValue]) -> JsonValue:
        source = self.source
        until = self._spent() + self._max_steps
        rest = ""
        at = 0
        failures = []
        for (pipe, rows), name in zip(long.items(), unused(source), strict=False):
            try:
                values[name] = self._through(pipe, name, rows, dict(values), until)
            except ExpressionFailed as error:
                # The pipeline may be in a branch that is not evaluated.
                failures.append(error)
            rest = f"{rest}{source[at : pipe.over.position]}{name}"
            at = pipe.end
        try:
            return self._compiled((rest + source[at:]).strip()).evaluate(values)
        except ExpressionFailed as error:
            raise ExpressionFailed(source, (*failures, error)[0].reason) from None

    def _through(
        self, pipe: Pipeline, name: str, rows: list[JsonValue], values: dict[str, JsonValue], until: int
    ) -> JsonValue:
        expression = self._compiled(name + self.source[pipe.start : pipe.end])
        made = list[JsonValue]()
        for first in range(0, len(rows), _PIECE):
            if self._spent() > until:
                raise too_long(self.source, len(rows))
            values[name] = rows[first : first + _PIECE]
            piece = expression.evaluate(values)
            assert isinstance(piece, list)  # map and filter always return lists
            made += piece
        return made


def _rows(over: Reference, context: Mapping[str, JsonValue]) -> list[JsonValue]:
    """Return the list that a reference points to, or an empty list if it points to anything else."""
    here: object = context
    for name in over.path:
        here = here.get(name) if isinstance(here, Mapping) else None
    return here if isinstance(here, list) else []
