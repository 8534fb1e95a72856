"""Lay the output of a run out as a table."""

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from typing import Any, Final, NamedTuple

from wsaios.definitions.workflow.definition import Definition
from wsaios.definitions.workflow.template import expressions_in, prepared
from wsaios.kernel.expression import Expressions
from wsaios.tables.output.layout import free_names

_RESULT: Final = "result"


class OutputTable(NamedTuple):
    """The part of an output that is a table, and the `others` of its values. `keys` has the key that fills a column."""

    columns: list[str]
    rows: list[dict[str, Any]]
    others: dict[str, Any]
    keys: dict[str, str]


def table_of(output: object, input_lengths: Collection[int] = ()) -> OutputTable:
    """Return an output as a table. One without any list is a single row.

    In a mapping, the lists of one length stand side by side. If they differ, the length that an input has is preferred,
    then the most common one, and then the largest.
    """
    named = output if isinstance(output, dict) else {_RESULT: output}
    lengths = Counter(len(value) for value in named.values() if isinstance(value, list))
    if not lengths:
        return OutputTable(list(named), [named], {}, {name: name for name in named})
    length = max(lengths, key=lambda length: (length in input_lengths, length > 0, lengths[length], length))
    lists = {name: value for name, value in named.items() if isinstance(value, list) and len(value) == length}
    others = {name: value for name, value in named.items() if name not in lists}
    return _side_by_side(lists, length)._replace(others=others)


def in_order(output: object, names: Sequence[str], inputs: Collection[object]) -> object:
    """Return an output with its values in the order of `names`. Without any, the copies of `inputs` come first.

    A stored definition has sorted keys, so the order of a run's output depends on how the run reached its scheduler.
    """
    if not isinstance(output, dict):
        return output
    first = [name for name in names if name in output] or [name for name in output if output[name] in inputs]
    return {name: output[name] for name in (*first, *output)}


def keys_by_step(definition: Definition, language: Expressions) -> list[str]:
    """Return the keys of a definition's output in the order of the steps that they read, after those that read none."""
    if not isinstance(output := definition.output, dict):
        return []
    positions: dict[tuple[str, ...], int] = {
        ("steps", step.id): position for position, step in enumerate(definition.steps)
    }

    def last_step(key: str) -> int:
        expressions = expressions_in(prepared(output[key], language.compile))
        paths = (reference.path[:2] for expression in expressions for reference in expression.references)
        return max((positions[path] for path in paths if path in positions), default=-1)

    return sorted(output, key=last_step)


def _side_by_side(lists: Mapping[str, Sequence[Any]], length: int) -> OutputTable:
    """Give each key of a list's mappings a column, and its other elements one with the list's name.

    A key that is taken gets the list's name as a prefix.
    """
    keys = {name: _keys_in(elements) for name, elements in lists.items()}
    plain = [name for name, elements in lists.items() if not keys[name] or any(map(_is_cell, elements))]
    columns: list[str] = []
    key_of: dict[str, str] = {}
    rows: list[dict[str, Any]] = [{} for _ in range(length)]
    for name, elements in lists.items():
        own = [name] if name in plain else []
        column_of = free_names(keys[name], {*columns, *plain}, f"{name}_")
        columns += [*own, *column_of.values()]
        key_of.update((column, key) for key, column in column_of.items())
        for row, element in zip(rows, elements, strict=True):
            fields = element if isinstance(element, dict) else {}
            row.update(dict.fromkeys(own, None if fields else element))
            row.update((column, fields.get(key)) for key, column in column_of.items())
    return OutputTable(columns, rows, {}, key_of)


def _keys_in(elements: Sequence[Any]) -> list[str]:
    return list(dict.fromkeys(key for element in elements if isinstance(element, dict) for key in element))


def _is_cell(element: object) -> bool:
    """Return whether an element needs a column of its own. Null, as for a failed element, only leaves cells empty."""
    return element is not None and not isinstance(element, dict)
