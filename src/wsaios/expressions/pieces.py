"""``map`` and ``filter`` over long lists, piece by piece: the library copies all that it has made at each element."""

from collections.abc import Callable, Mapping
from typing import Final, NamedTuple

from wsaios.expressions.cost import too_long
from wsaios.expressions.picks import unused
from wsaios.expressions.scan import Scan
from wsaios.kernel.codec.json_value import JsonValue
from wsaios.kernel.errors import ExpressionFailed
from wsaios.kernel.expression import Expression, Reference

_PIECE: Final = 32


class Pipeline(NamedTuple):
    """A value of the context, and from where to where in the text the maps and filters behind it stand."""

    over: Reference
    start: int
    end: int


def pipes_in(source: str, seen: Scan) -> list[Pipeline]:
    """Those that are inside of no macro."""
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
    """An expression that is evaluated as it stands where it can be, and else with a name in place of each pipe."""

    def __init__(
        self,
        whole: Expression,
        pipes: list[Pipeline],
        compiled: Callable[[str], Expression],
        spent: Callable[[], int],
        max_steps: int,
    ) -> None:
        """All pieces together may add `max_steps` to what is `spent`."""
        self.source, self.references = whole.source, whole.references
        self._whole, self._pipes, self._compiled = whole, pipes, compiled
        self._spent, self._max_steps = spent, max_steps

    def evaluate(self, context: Mapping[str, JsonValue]) -> JsonValue:
        """Its value over a context.

        Raises:
            ExpressionFailed: it has none, or costs too much even so.
        """
        try:
            return self._whole.evaluate(context)
        except ExpressionFailed:
            long = {pipe: rows for pipe in self._pipes if len(rows := _rows(pipe.over, context)) > _PIECE}
            if not long:
                raise
        return self._in_pieces(long, dict(context))

    def _in_pieces(self, long: Mapping[Pipeline, list[JsonValue]], values: dict[str, JsonValue]) -> JsonValue:
        source, until = self.source, self._spent() + self._max_steps
        rest, at, failures = "", 0, []
        for (pipe, rows), name in zip(long.items(), unused(source), strict=False):
            try:
                values[name] = self._through(pipe, name, rows, dict(values), until)
            except ExpressionFailed as error:
                # It may stand behind a condition, and not be needed.
                failures.append(error)
            rest, at = f"{rest}{source[at : pipe.over.position]}{name}", pipe.end
        try:
            return self._compiled((rest + source[at:]).strip()).evaluate(values)
        except ExpressionFailed as error:
            raise ExpressionFailed(source, (*failures, error)[0].reason) from None

    def _through(
        self, pipe: Pipeline, name: str, rows: list[JsonValue], values: dict[str, JsonValue], until: int
    ) -> JsonValue:
        each, made = self._compiled(name + self.source[pipe.start : pipe.end]), list[JsonValue]()
        for first in range(0, len(rows), _PIECE):
            if self._spent() > until:
                raise too_long(self.source, len(rows))
            values[name] = rows[first : first + _PIECE]
            piece = each.evaluate(values)
            assert isinstance(piece, list)  # noqa: S101  # what map and filter make
            made += piece
        return made


def _rows(over: Reference, context: Mapping[str, JsonValue]) -> list[JsonValue]:
    """The list at the very end of a reference; empty where there is none."""
    here: object = context
    for name in over.path:
        here = here.get(name) if isinstance(here, Mapping) else None
    return here if isinstance(here, list) else []
