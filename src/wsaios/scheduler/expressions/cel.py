"""Compile and evaluate CEL with the `common-expression-language` library."""

import logging
import re
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from typing import Any, Final, Protocol

from wsaios.kernel.codec.json_value import JsonValue, checked
from wsaios.kernel.errors import ExpressionFailed, InvalidExpression, InvalidInput, MissingExtra
from wsaios.kernel.expression import Expression, Reference
from wsaios.scheduler.expressions.cost import MAX_LENGTH, MAX_STEPS, admit, check, reading, weigh
from wsaios.scheduler.expressions.faults import fault_of, reason_of
from wsaios.scheduler.expressions.indexing import Picking
from wsaios.scheduler.expressions.pieces import Piecewise, pipes_in
from wsaios.scheduler.expressions.scan import Scan, scan
from wsaios.scheduler.expressions.standard import Functions, standardized

FUNCTIONS: Final = frozenset(
    {
        *("size", "contains", "startsWith", "endsWith", "matches"),
        *("bool", "int", "uint", "double", "string", "bytes", "dyn", "type", "has"),
        *("duration", "timestamp", "getDate", "getDayOfMonth", "getDayOfWeek", "getDayOfYear", "getFullYear"),
        *("getHours", "getMilliseconds", "getMinutes", "getMonth", "getSeconds"),
    }
)
"""The functions that an expression may call, in addition to the macros."""

_RESERVED: Final = frozenset(
    {
        *("true", "false", "null", "in", "as", "break", "const", "continue", "else", "for", "function", "if"),
        *("import", "let", "loop", "package", "namespace", "return", "var", "void", "while"),
    }
)
_CHAIN: Final = re.compile(r"[A-Za-z_][A-Za-z0-9_]*(?:\.[A-Za-z_][A-Za-z0-9_]*)*", re.ASCII)
_CACHE_SIZE: Final = 10_000
_MAX_BRACKETS: Final = 16
"""An expression with more ``[`` than this is not rewritten by `Picking`, which compiles each index separately."""


class _Program(Protocol):
    def execute(self, context: dict[str, Any]) -> Any: ...


class Cel:
    """Compiles CEL expressions and caches the recent ones.

    `max_steps` limits the cost of the macros in one evaluation. A step is about 50 ns, so 20 million are one second. A
    ``map`` or ``filter`` over a list that exceeds this limit is evaluated in chunks, which together may cost
    `piece_steps`. `spent` counts the steps of all evaluations so far.
    """

    def __init__(self, max_steps: int = MAX_STEPS, piece_steps: int = 0) -> None:
        self._piece_steps = piece_steps
        self.max_steps = max_steps
        self.spent = 0
        self._cache: dict[str, Expression] = {}
        self._library: Callable[[str], _Program] | None = None

    def compile(self, source: str) -> Expression:
        """Compile an expression.

        Raises:
            InvalidExpression: the syntax is invalid, a function is unknown, or the expression could cost too much.
            MissingExtra: the library is not installed.
        """
        if len(source) > MAX_LENGTH:
            raise InvalidExpression(source, f"it has {len(source):,} characters; the maximum is {MAX_LENGTH:,}")
        made = self._made(source)
        if self._piece_steps and isinstance(made, CelExpression) and made.pipes:
            return Piecewise(made, made.pipes, self._made, lambda: self.spent, self._piece_steps)
        return made

    def _made(self, source: str) -> Expression:
        known = self._cache.get(source)
        if known is not None:
            return known
        made: Expression = chain(source) or self._compiled(source)
        if isinstance(made, CelExpression) and made.picks and not made.costly and source.count("[") <= _MAX_BRACKETS:
            with suppress(InvalidExpression):
                made = Picking(made, made.picks, self._made, self._charge)
        if len(self._cache) >= _CACHE_SIZE:
            self._cache.clear()
        self._cache[source] = made
        return made

    def _charge(self, elements: int) -> None:
        self.spent += elements

    def _compiled(self, source: str) -> "CelExpression":
        if self._library is None:
            self._library = _library()
        try:
            program = self._library(source)
        except ValueError as error:
            raise fault_of(source, str(error)) from None
        seen = scan(source)
        check(source, seen)
        for name, position in seen.calls:
            if name not in FUNCTIONS:
                raise InvalidExpression(source, f"there is no function {name!r}", position, name)
        rewritten, functions = standardized(source)
        try:
            program = self._library(rewritten) if functions else program
        except ValueError:
            raise InvalidExpression(source, "it is nested too deeply") from None
        return CelExpression(source, program, functions, seen, self)


class CelExpression:
    """An expression compiled by the CEL library."""

    def __init__(self, source: str, program: _Program, functions: Functions, seen: Scan, language: Cel) -> None:
        self.source = source
        self.references = tuple(seen.references)
        self.picks = seen.picks
        self.pipes = pipes_in(source, seen)
        self.costly = bool(seen.macros)
        self._program = program
        self._functions = functions
        self._language = language
        self._scan = seen
        self._wanted = _wanted(self.references)

    def evaluate(self, context: Mapping[str, JsonValue]) -> JsonValue:
        """Evaluate the expression, reading only the parts of `context` that it references.

        Raises:
            ExpressionFailed: a name or key is missing, types do not match, the cost could be too high, or the value is
                not valid JSON.
        """
        language = self._language
        read = weigh(self.references, context)
        language.spent += reading(read)
        language.spent += admit(self.source, self._scan, read, context, language.max_steps)
        try:
            value = self._program.execute(_only(self._wanted, context) | self._functions)
        except Exception as error:  # noqa: BLE001  # any error from the library is a failure of this expression
            raise ExpressionFailed(self.source, reason_of(error, self.references)) from None
        try:
            return _in_order(checked(value, "its value"))
        except InvalidInput as error:
            raise ExpressionFailed(self.source, str(error)) from None


class Chain:
    """A dotted name such as ``input.a.b``, the most common expression.

    It is looked up without the library, with the same result.
    """

    __slots__ = ("references", "source")

    def __init__(self, source: str, names: tuple[str, ...]) -> None:
        self.source = source
        self.references = (Reference(names, 0),)

    def evaluate(self, context: Mapping[str, JsonValue]) -> JsonValue:
        """Return the value at the dotted name.

        Raises:
            ExpressionFailed: a name is missing, or its parent is not an object.
        """
        here: Any = context
        path = self.references[0].path
        for index, name in enumerate(path):
            if not isinstance(here, Mapping):
                raise ExpressionFailed(self.source, f"cannot read {name!r} from a value that is not an object")
            if name not in here:
                where = f"in {'.'.join(path[:index])}" if index else "here"
                raise ExpressionFailed(self.source, f"there is no {name!r} {where}")
            here = here[name]
        value: JsonValue = here
        return value


def _wanted(references: Iterable[Reference]) -> dict[str, set[str] | None]:
    """Map each top-level name that is read to the keys read from it, or to None if the whole value is read."""
    wanted: dict[str, set[str] | None] = {}
    for reference in references:
        names = wanted.setdefault(reference.path[0], set())
        if len(reference.path) == 1:
            wanted[reference.path[0]] = None
        elif names is not None:
            names.add(reference.path[1])
    return wanted


def _only(wanted: Mapping[str, set[str] | None], context: Mapping[str, JsonValue]) -> dict[str, Any]:
    """Return only the wanted part of `context`, because the library converts everything that it is given."""
    given: dict[str, Any] = {}
    for root, names in wanted.items():
        if root in context:
            value = context[root]
            if names is not None and isinstance(value, dict):
                value = {name: value[name] for name in names if name in value}
            given[root] = value
    return given


def _in_order(value: JsonValue) -> JsonValue:
    """Return `value` with sorted keys, because the library's key order changes from call to call."""
    if isinstance(value, dict):
        return {key: _in_order(value[key]) for key in sorted(value)}
    if isinstance(value, list):
        return [_in_order(item) for item in value]
    return value


def chain(source: str) -> Chain | None:
    """Return a `Chain` if `source` is just a dotted name, or else None."""
    if not _CHAIN.fullmatch(source):
        return None
    names = tuple(source.split("."))
    return Chain(source, names) if _RESERVED.isdisjoint(names) else None


def _library() -> Callable[[str], _Program]:
    try:
        from cel import compile as compiled  # noqa: PLC0415  # slow to import
    except ImportError as error:
        raise MissingExtra("CEL, the expression language,", "workflows") from error
    # The library logs each error of a Python function, which is also raised.
    logging.getLogger("cel").setLevel(logging.ERROR)
    library: Callable[[str], _Program] = compiled
    return library
