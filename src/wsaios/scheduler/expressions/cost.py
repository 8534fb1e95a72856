"""Bound the cost of an expression before it is evaluated, because the library has no limit of its own.

CEL always terminates, but ``list.map(x, list.map(y, y))`` over a thousand elements takes a minute, and a chain of
``.map(x, [x, x])`` doubles its value at every link. This module computes upper bounds on the number of steps and on the
size of the result, from the source and the sizes of the values that it reads. A step is about 50 ns.
"""

from collections.abc import Iterable, Mapping
from math import prod
from typing import Final

import msgspec

from wsaios.kernel.codec.json_value import JsonValue
from wsaios.kernel.errors import ExpressionFailed, InvalidExpression
from wsaios.kernel.expression import Reference
from wsaios.kernel.views import amount
from wsaios.scheduler.expressions.scan import Macro, Scan

MAX_LENGTH: Final = 4_000
MAX_MACROS: Final = 16
MAX_NESTING: Final = 3
MAX_MATCHES: Final = 4
MAX_STEPS: Final = 20_000_000
MAX_READ: Final = 1_000_000
MAX_VALUE: Final = 4_000_000
MAX_TEXT: Final = 16 << 20

_ROUND: Final = 8
_PATTERN: Final = 300
_CLASSES: Final = 4_000
_PER_ITEM: Final = 8
_CALL: Final = 300
_VALUE: Final = 40
"""Costs in steps: `_CALL` to start an evaluation, `_VALUE` to measure and convert one value."""
_TEXT_UNIT: Final = 16


class Read(msgspec.Struct):
    """The sizes of the values that an expression reads.

    Attributes:
        weights: The number of values under each path. A string counts one more for every 16 characters.
        values: The total of `weights`.
        longest: The largest number of elements in a value at the end of a path.
        inside: The largest number of elements in a value nested more deeply.
        text: The length of the longest string.
    """

    weights: dict[tuple[str, ...], int] = {}
    values: int = 0
    longest: int = 1
    inside: int = 1
    text: int = 0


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


def reading(read: Read) -> int:
    """Return the steps needed to start an evaluation and to measure and convert the values that it reads."""
    return _CALL + read.values * _VALUE


def admit(source: str, scan: Scan, read: Read, context: Mapping[str, JsonValue], max_steps: int) -> int:
    """Check that an expression is cheap enough for these values; return the upper bound on its macros' steps.

    Raises:
        ExpressionFailed: it could take too many steps, or read or produce too much data.
    """
    if read.values > MAX_READ:
        raise ExpressionFailed(source, f"it reads more than {MAX_READ:,} values; {_ADVICE}")
    if max(read.text, len(source)) * grown(scan) > MAX_TEXT:
        raise ExpressionFailed(source, f"it could produce a string of more than {MAX_TEXT >> 20} MiB; {_ADVICE}")
    if not scan.macros:
        return 0
    over = f"over {amount(read.longest, 'element')}"
    cost = Cost(scan, read, context)
    if cost.steps > max_steps:
        raise too_long(source, max(read.longest, read.inside))
    if cost.largest > MAX_VALUE:
        raise ExpressionFailed(source, f"{over} its value could be too large; {_ADVICE}")
    return cost.steps


def too_long(source: str, elements: int) -> ExpressionFailed:
    """Return the error for an expression that could take too many steps."""
    return ExpressionFailed(source, f"over {amount(elements, 'element')} it could take too long; {_ADVICE}")


def weigh(references: Iterable[Reference], context: Mapping[str, JsonValue]) -> Read:
    """Measure the values that `references` point to. Counting stops slightly above `MAX_READ`."""
    read = Read()
    for reference in references:
        if reference.path in read.weights or read.values > MAX_READ:
            continue
        before = read.values
        value = value_at(reference, context)
        read.longest = max(read.longest, len(value) if isinstance(value, list | dict) else 1)
        waiting = _counted(value, read)
        while waiting and read.values <= MAX_READ:
            value = waiting.pop()
            if isinstance(value, list | dict):
                read.inside = max(read.inside, len(value))
            waiting += _counted(value, read)
        read.weights[reference.path] = read.values - before
    return read


def _counted(value: JsonValue, read: Read) -> list[JsonValue]:
    """Add one value to `read` and return its elements, which the caller still has to count."""
    read.values += 1
    if isinstance(value, str):
        read.text = max(read.text, len(value))
        read.values += len(value) // _TEXT_UNIT
    elif isinstance(value, dict):
        read.values += len(value)
        return list(value.values())
    return list(value) if isinstance(value, list) else []


def value_at(reference: Reference, context: Mapping[str, JsonValue]) -> JsonValue:
    """Return the value that a reference points to, or the deepest value on its path that exists."""
    value: JsonValue = None
    here: object = context
    for name in reference.path:
        if not isinstance(here, Mapping) or name not in here:
            break
        value = here = here[name]
    return value


def grown(scan: Scan) -> int:
    """Return the largest factor by which all ``+`` operators together can lengthen a list or string."""
    return prod((1 + macro.sums for macro in scan.macros), start=1 + scan.sums)


class Cost:
    """Upper bounds for the macros of an expression: `steps` to evaluate them, and `largest` values in the result."""

    def __init__(self, scan: Scan, read: Read, context: Mapping[str, JsonValue]) -> None:
        commas = scan.commas + sum(macro.commas for macro in scan.macros)
        self._macros = scan.macros
        self._read = read
        self._context = context
        growth = grown(scan)
        self._width = max(read.longest, commas + 1) * growth
        self._inside = max(read.inside, commas + 1) * growth
        self.steps = 0
        # Literals in the source count as values even if nothing is read.
        self._values = read.values + commas + 1
        self._inner: list[list[int]] = [[] for _ in scan.macros]
        for number, macro in enumerate(scan.macros):
            if macro.outer >= 0:
                self._inner[macro.outer].append(number)
        for number, macro in enumerate(scan.macros):
            if macro.outer < 0:
                self._made(number, 1, 0, 1 + scan.sums + scan.commas)
        self.largest = self._values * (1 + scan.sums + scan.commas)

    def _made(self, number: int, times: int, around: int, joins: int) -> int:
        """Add the cost of evaluating macro `number` `times` times, and return how many values it produces in total.

        `around` is the total number of values in the elements of the enclosing macro. `joins` is how many times the
        collection that it iterates over may have been concatenated.
        """
        macro = self._macros[number]
        width = self._inside if macro.own and macro.outer >= 0 else max(self._width, self._inside)
        total = around if macro.own and macro.outer >= 0 else times * self._values * joins
        if macro.outer < 0 and macro.over is not None:
            total = self._read.weights.get(macro.over.path, total)
            elements = value_at(macro.over, self._context)
            width = len(elements) if isinstance(elements, list | dict) else width
        rounds = min(times * width, total)
        foreign = sum(self._read.weights.get(path, 0) for path in {reference.path for reference in macro.foreign})
        if macro.captures:
            foreign += around // max(times, 1) + 1
        body = 1 + macro.sums + macro.commas
        inner = sum(self._made(nested, rounds, total, body) for nested in self._inner[number])
        made = times
        if macro.kind == "filter":
            made = total
        elif macro.kind == "map":
            made = (self._parts(macro, total) + inner + rounds * foreign) * (1 + macro.sums) + rounds * body
        copied = width * made // 2 if macro.kind in {"map", "filter"} else 0
        # The library copies the result list each time it appends an element.
        self.steps += copied + rounds * (_ROUND + foreign // _PER_ITEM + sum(map(_compiling, macro.patterns)))
        self._values += made
        return made

    def _parts(self, macro: Macro, total: int) -> int:
        """Return the number of values in those parts of the elements that the macro's body reads."""
        if macro.over is None or macro.outer >= 0:
            return total * len(macro.paths)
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
    part = Read()
    waiting = [value_at(Reference(path, 0), element) if path and isinstance(element, dict) else element]
    while waiting and part.values <= most:
        waiting += _counted(waiting.pop(), part)
    return part.values


def _compiling(pattern: str) -> int:
    """Return the steps to compile a short regular expression. A character class escape pulls in Unicode tables."""
    return len(pattern) * _PATTERN + pattern.count("\\") * _CLASSES


def _nesting(macros: list[Macro], number: int) -> int:
    depth = 0
    while number >= 0:
        depth = depth + 1
        number = macros[number].outer
    return depth


_ADVICE: Final = "do this in a handler instead"
