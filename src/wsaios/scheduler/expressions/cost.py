"""Bound the cost of an expression before it is evaluated, because the library has no limit of its own.

CEL always terminates, but ``list.map(x, list.map(y, y))`` over a thousand elements takes a minute, and a chain of
``.map(x, [x, x])`` doubles its value at every link. This module computes upper bounds on the number of steps and on the
size of the result, from the source and the sizes of the values that it reads. A step is about 50 ns.

A *macro* is one of CEL's loops, such as ``map`` or ``exists``. `Scan` has the counts that come from the source.
"""

from collections.abc import Iterable, Mapping
from math import prod
from typing import Final

import msgspec

from wsaios.kernel.codec.json_value import JsonValue
from wsaios.kernel.errors import ExpressionFailed, InvalidExpression
from wsaios.kernel.expression import Reference
from wsaios.kernel.reports.views import amount
from wsaios.scheduler.expressions.scan import Macro, Scan

MAX_LENGTH: Final = 4_000
MAX_MACROS: Final = 16
MAX_NESTING: Final = 3
MAX_MATCHES: Final = 4
MAX_STEPS: Final = 20_000_000
MAX_READ: Final = 1_000_000
MAX_VALUE: Final = 4_000_000
MAX_TEXT: Final = 16 << 20

_STEPS_PER_ITERATION: Final = 8
_STEPS_PER_PATTERN_CHARACTER: Final = 300
_STEPS_PER_CLASS_ESCAPE: Final = 4_000
_STEPS_PER_EVALUATION: Final = 300
_STEPS_PER_VALUE: Final = 40
_VALUES_READ_PER_STEP: Final = 8
_CHARACTERS_PER_VALUE: Final = 16
_ADVICE: Final = "do this in a handler instead"


class ValueSizes(msgspec.Struct):
    """The sizes of the values that an expression reads.

    Attributes:
        weights: The number of values under each path. A string counts one more for every 16 characters.
        values: The total of `weights`.
        longest: The largest number of elements in a value at the end of a path.
        longest_nested: The largest number of elements in a value nested more deeply.
        longest_text: The length of the longest string.
    """

    weights: dict[tuple[str, ...], int] = {}
    values: int = 0
    longest: int = 1
    longest_nested: int = 1
    longest_text: int = 0


def check(source: str, scan: Scan) -> None:
    """Reject an expression that is too expensive whatever its context.

    Raises:
        InvalidExpression: it has too many macros or regular expressions, its macros are nested too deeply, or a regular
            expression inside a macro is not a short literal.
    """
    if len(scan.macros) > MAX_MACROS:
        names = ", ".join(sorted({macro.kind for macro in scan.macros}))
        raise InvalidExpression(source, f"it has {len(scan.macros)} macros ({names}); the maximum is {MAX_MACROS}")
    deepest = max((_nesting(scan.macros, number) for number in range(len(scan.macros))), default=0)
    if deepest > MAX_NESTING:
        raise InvalidExpression(source, f"macros are nested {deepest} deep; the maximum is {MAX_NESTING}")
    if scan.matches > MAX_MATCHES:
        raise InvalidExpression(source, f"it has {scan.matches} regular expressions; the maximum is {MAX_MATCHES}")
    if scan.hard_patterns:
        reason = "inside a macro, matches() takes a literal of at most 32 characters without { }"
        raise InvalidExpression(source, reason, scan.hard_patterns[0], "matches")


def steps_to_read(sizes: ValueSizes) -> int:
    """Return the steps needed to start an evaluation and to measure and convert the values that it reads."""
    return _STEPS_PER_EVALUATION + sizes.values * _STEPS_PER_VALUE


def admit(source: str, scan: Scan, sizes: ValueSizes, context: Mapping[str, JsonValue], max_steps: int) -> int:
    """Check that an expression is cheap enough for these values; return the upper bound on its macros' steps.

    Raises:
        ExpressionFailed: it could take too many steps, or read or produce too much data.
    """
    if sizes.values > MAX_READ:
        raise ExpressionFailed(source, f"it reads more than {MAX_READ:,} values; {_ADVICE}")
    if max(sizes.longest_text, len(source)) * growth_factor(scan) > MAX_TEXT:
        raise ExpressionFailed(source, f"it could produce a string of more than {MAX_TEXT >> 20} MiB; {_ADVICE}")
    if not scan.macros:
        return 0
    over = f"over {amount(sizes.longest, 'element')}"
    cost = Cost(scan, sizes, context)
    if cost.steps > max_steps:
        raise too_long(source, max(sizes.longest, sizes.longest_nested))
    if cost.largest > MAX_VALUE:
        raise ExpressionFailed(source, f"{over} its value could be too large; {_ADVICE}")
    return cost.steps


def too_long(source: str, elements: int) -> ExpressionFailed:
    """Return the error for an expression that could take too many steps."""
    return ExpressionFailed(source, f"over {amount(elements, 'element')} it could take too long; {_ADVICE}")


def weigh(references: Iterable[Reference], context: Mapping[str, JsonValue]) -> ValueSizes:
    """Measure the values that `references` point to. Counting stops slightly above `MAX_READ`."""
    sizes = ValueSizes()
    for reference in references:
        if reference.path in sizes.weights or sizes.values > MAX_READ:
            continue
        before = sizes.values
        value = value_at(reference, context)
        sizes.longest = max(sizes.longest, len(value) if isinstance(value, list | dict) else 1)
        uncounted = _count_value(value, sizes)
        while uncounted and sizes.values <= MAX_READ:
            value = uncounted.pop()
            if isinstance(value, list | dict):
                sizes.longest_nested = max(sizes.longest_nested, len(value))
            uncounted += _count_value(value, sizes)
        sizes.weights[reference.path] = sizes.values - before
    return sizes


def _count_value(value: JsonValue, sizes: ValueSizes) -> list[JsonValue]:
    """Add one value to `sizes` and return its elements, which the caller still has to count."""
    sizes.values += 1
    if isinstance(value, str):
        sizes.longest_text = max(sizes.longest_text, len(value))
        sizes.values += len(value) // _CHARACTERS_PER_VALUE
    elif isinstance(value, dict):
        sizes.values += len(value)
        return list(value.values())
    return list(value) if isinstance(value, list) else []


def value_at(reference: Reference, context: Mapping[str, JsonValue]) -> JsonValue:
    """Return the value that a reference points to, or the deepest value on its path that exists."""
    value: JsonValue = None
    node: object = context
    for name in reference.path:
        if not isinstance(node, Mapping) or name not in node:
            break
        value = node = node[name]
    return value


def growth_factor(scan: Scan) -> int:
    """Return the largest factor by which all ``+`` operators together can lengthen a list or string."""
    return prod((1 + macro.plus_count for macro in scan.macros), start=1 + scan.plus_count)


class Cost:
    """Upper bounds for the macros of an expression: `steps` to evaluate them, and `largest` values in the result.

    A value from outside a macro counts once in each iteration, however often the body names it. Most bodies that name
    one repeatedly only compare it or pick from it. But ``rows.map(x, [rows, rows])`` can reach twice its bound.
    """

    def __init__(self, scan: Scan, sizes: ValueSizes, context: Mapping[str, JsonValue]) -> None:
        literals = scan.literal_count + sum(macro.literal_count for macro in scan.macros)
        self._macros = scan.macros
        self._sizes = sizes
        self._context = context
        growth = growth_factor(scan)
        # The longest that a collection can become, from a value that is read or from a literal.
        self._length = max(sizes.longest, literals + 1) * growth
        self._nested_length = max(sizes.longest_nested, literals + 1) * growth
        self.steps = 0
        # Literals in the source count as values even if nothing is read.
        self._values = sizes.values + literals + 1
        self._nested_macros: list[list[int]] = [[] for _ in scan.macros]
        for number, macro in enumerate(scan.macros):
            if macro.outer >= 0:
                self._nested_macros[macro.outer].append(number)
        for number, macro in enumerate(scan.macros):
            if macro.outer < 0:
                self._add_macro(number, 1, 0, 1 + scan.plus_count + scan.literal_count)
        self.largest = self._values * (1 + scan.plus_count + scan.literal_count)

    def _add_macro(self, index: int, evaluations: int, outer_values: int, concatenations: int) -> int:
        """Add the cost of one macro and those nested in it, and return how many values it produces in total.

        Args:
            index: Its index in `Scan.macros`.
            evaluations: How many times it is evaluated.
            outer_values: The total number of values in the elements of the enclosing macro.
            concatenations: How many times the collection that it iterates over may have been concatenated.
        """
        macro = self._macros[index]
        # Bound the length of the collection, and the number of values in its elements over all evaluations.
        if macro.visits_once and macro.outer >= 0:
            length = self._nested_length
            element_values = outer_values
        else:
            length = max(self._length, self._nested_length)
            element_values = evaluations * self._values * concatenations
        if macro.outer < 0 and macro.over is not None:
            element_values = self._sizes.weights.get(macro.over.path, element_values)
            elements = value_at(macro.over, self._context)
            length = len(elements) if isinstance(elements, list | dict) else length
        iterations = min(evaluations * length, element_values)
        paths_read = {reference.path for reference in macro.context_reads}
        context_values = sum(self._sizes.weights.get(path, 0) for path in paths_read)
        if macro.captures:
            context_values += outer_values // max(evaluations, 1) + 1
        body_size = 1 + macro.plus_count + macro.literal_count
        nested_values = sum(
            self._add_macro(nested, iterations, element_values, body_size) for nested in self._nested_macros[index]
        )
        produced = evaluations
        if macro.kind == "filter":
            produced = element_values
        elif macro.kind == "map":
            inputs = self._values_read_by_body(macro, element_values) + nested_values + iterations * context_values
            produced = inputs * (1 + macro.plus_count) + iterations * body_size
        # The library copies the result list each time it appends an element.
        copied = length * produced // 2 if macro.kind in {"map", "filter"} else 0
        pattern_steps = sum(map(_steps_to_compile, macro.patterns))
        iteration_steps = _STEPS_PER_ITERATION + context_values // _VALUES_READ_PER_STEP + pattern_steps
        self.steps += copied + iterations * iteration_steps
        self._values += produced
        return produced

    def _values_read_by_body(self, macro: Macro, element_values: int) -> int:
        """Return the number of values in those parts of the elements that the macro's body reads."""
        if macro.over is None or macro.outer >= 0:
            return element_values * len(macro.paths)
        elements = value_at(macro.over, self._context)
        if not isinstance(elements, list | dict):
            return 0
        count = 0
        for path in macro.paths:
            for element in elements:
                count += _weight(element, path, MAX_VALUE)
                if count > MAX_VALUE:
                    return count
        return count


def _weight(element: JsonValue, path: tuple[str, ...], most: int) -> int:
    """Return the number of values under `path` in `element`. Counting stops above `most`."""
    part = ValueSizes()
    uncounted = [value_at(Reference(path, 0), element) if path and isinstance(element, dict) else element]
    while uncounted and part.values <= most:
        uncounted += _count_value(uncounted.pop(), part)
    return part.values


def _steps_to_compile(pattern: str) -> int:
    """Return the steps to compile a short regular expression. A character class escape pulls in Unicode tables."""
    return len(pattern) * _STEPS_PER_PATTERN_CHARACTER + pattern.count("\\") * _STEPS_PER_CLASS_ESCAPE


def _nesting(macros: list[Macro], number: int) -> int:
    depth = 0
    while number >= 0:
        depth = depth + 1
        number = macros[number].outer
    return depth
