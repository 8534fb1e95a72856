"""What a workflow expects of the rows of one input: which columns, and of which types."""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from functools import partial, reduce
from itertools import chain
from operator import or_
from types import NoneType
from typing import Any, Final

from msgspec.structs import replace

from wsaios.batches.plan.inputs.braces import check_argument_braces, check_braces
from wsaios.batches.rows.prompts import template_error
from wsaios.batches.rows.typed_cells import TypedCells
from wsaios.definitions.template import value_of
from wsaios.definitions.workflow.definition import Definition, Step
from wsaios.definitions.workflow.row_columns import (
    item_fields,
    listed_inputs,
    placeholders_of,
    prompt_columns,
    template_of_step,
)
from wsaios.definitions.workflow.template import expressions_in, prepared, split_template
from wsaios.kernel.errors import InputError, InvalidInput
from wsaios.kernel.expression import Expressions
from wsaios.kernel.message import option
from wsaios.kernel.reports.views import NULL_IN_PROMPT
from wsaios.kernel.tasks.signature import Argument
from wsaios.tables.formats.rows import Row
from wsaios.tables.source import InputTable

_PYTHON_TYPES: Final[dict[str, type]] = {
    "integer": int,
    "number": float,
    "boolean": bool,
    "string": str,
    "array": list,
    "object": dict,
}


class ExpectedColumns:
    """Finds the columns of an input in its declaration, and in the steps that run for each of its rows.

    Attributes:
        wanted: The columns that the reader looks for, the main one first.
        used: Those of them that prompts and arguments have.
        in_prompts: The placeholders of the model steps, and the fields of `item` that their prompts are made of.
        in_any_prompt: The same for all model steps with `foreach`, which a filter or a step may pass the rows to.
        is_asked: Whether a model step takes its elements from the input, and its prompt names a column.
        beside_others: Those of `in_prompts` that share a prompt with others, in a step without a condition.
        needed: The columns in which a row may need a value: arguments, ids, and declared columns that are no texts.
        has_numbers: Whether a column is declared as a number.
    """

    def __init__(self, definition: Definition, name: str, language: Expressions) -> None:
        """Raise `InvalidInput` if the workflow has no such input, or declares it as something other than rows."""
        self._types = _declared_types(definition, name)
        steps = [step for step in definition.steps if step.foreach.strip() == f"input.{name}"]
        prompts = [(step, placeholders_of(step)) for step in steps]
        self._prompts = {step.id: prompt for step, prompt in prompts if prompt.columns and not step.when}
        placeholders = (column for _, prompt in prompts for column in prompt.wanted)
        fields = [column for step in steps for column in _item_fields(step, language)]
        ids = [column for step in steps if isinstance(column := step.batch_options.get("id_column"), str)]
        typed = [column for column, kinds in self._types.items() if {"string", "null"}.isdisjoint(kinds)]
        self.used = (*placeholders, *fields)
        asked = [(step, prompt_columns(step, language)) for step in steps if step.model is not None]
        self.in_prompts = _distinct(names for _, names in asked)
        self.beside_others = _distinct(names for step, names in asked if len(names) > 1 and not step.when)
        model_steps = (step for step in definition.steps if step.foreach and step.model is not None)
        all_asked = [(step, prompt_columns(step, language)) for step in model_steps]
        self.in_any_prompt = _distinct(names for _, names in all_asked)
        self._asked = [(step, names) for step, names in all_asked if name in listed_inputs(step, language)]
        self.is_asked = any(names for _, names in self._asked)
        self.needed = (*fields, *ids, *typed)
        self.wanted = tuple(dict.fromkeys((*self.used, *self._types, *ids)))
        self.has_numbers = any({"integer", "number"} & set(kinds) for kinds in self._types.values())
        # Every argument allows None, so that `values` can say how to allow an empty cell in a definition.
        self._arguments = [
            Argument(column, reduce(or_, (_PYTHON_TYPES.get(kind, NoneType) for kind in kinds)) | None, required=True)
            for column, kinds in self._types.items()
            if kinds != ["null"]
        ]

    def values(self, table: InputTable, rows: list[Row]) -> Iterator[dict[str, Any]]:
        """Yield the values of each row, with the declared types.

        Raises:
            InputError: a row lacks a column of a prompt, or has a cell that does not fit its type.
        """
        cells = TypedCells(self._arguments, spreadsheet=table.kind == "xlsx")
        find_mark = table.decimal_finder() if self.has_numbers else None
        for row in map(_without_escapes, rows):
            self._check_prompts(row, table)
            yield self._typed(row, cells, table, find_mark and partial(find_mark, row)) if self._types else row.values

    def check_braces(self, columns: Collection[str]) -> None:
        """Raise `InvalidInput` if a model step has one of the input's `columns` in braces that are no placeholder."""
        for step, filled in self._asked:
            check_braces(
                template_of_step(step),
                _literal_text(step.batch_options.get("system")),
                lambda: columns,
                filled=filled,
                prompt_field=f"the prompt of step {step.id!r}",
                system_field=f"the system message of step {step.id!r}",
            )
            for name in ("prompt", "system"):
                field = f"args.{name} of step {step.id!r}"
                check_argument_braces(_literal_text(step.args.get(name)), columns, filled, field)

    def _check_prompts(self, row: Row, table: InputTable) -> None:
        for step_id, prompt in self._prompts.items():
            try:
                for placeholder in prompt.columns:
                    value_of(placeholder, row.values)
            except InvalidInput as error:
                raise template_error(error, row, f"step {step_id!r}, {table.name}") from None
            if prompt.warning(row.values) == NULL_IN_PROMPT and NULL_IN_PROMPT not in table.findings.notes:
                table.findings.add(NULL_IN_PROMPT, f"a row has null for a placeholder, first in {row.place}")

    def _typed(
        self, row: Row, cells: TypedCells, table: InputTable, find_mark: Callable[[], bool | None] | None
    ) -> dict[str, Any]:
        try:
            values = cells.convert(row.values, decimal_comma=table.decimal_comma, find_mark=find_mark)
        except InvalidInput as error:
            raise InputError(table.name, row.place, f"column {error.field!r}: " + error.reason) from None
        for column, kinds in self._types.items():
            if column in values and values[column] is None and "null" not in kinds:
                advice = f'fill it in, or declare its type as [{", ".join(kinds)}, "null"]'
                raise InputError(table.name, row.place, f"column {column!r}: the cell has no value; {advice}")
        return values


def formatted_numbers(row: Row) -> dict[str, str]:
    """Return the texts that prompts get in place of a row's numbers."""
    return {column: text for column, text in (row.shown or {}).items() if not isinstance(row.values[column], str)}


def _without_escapes(row: Row) -> Row:
    """Return the row with the texts as prompts get them. Its numbers stay numbers."""
    if not row.shown:
        return row
    texts = {column: text for column, text in row.shown.items() if isinstance(row.values[column], str)}
    return replace(row, values=row.values | texts)


def _declared_types(definition: Definition, name: str) -> dict[str, list[str]]:
    """Return the JSON types of each column that an input's declaration names."""
    declaration = definition.input.get(name)
    if declaration is None:
        known = ", ".join(definition.input) or "no input"
        raise InvalidInput(option("input_file"), f"{name!r} is not declared; {definition.name!r} takes {known}")
    items = declaration.get("items", {})
    if "array" not in _kinds(declaration, "array") or "object" not in _kinds(items, "object"):
        reason = f"a file gives a list of rows, each a mapping of its columns; declare {name!r} as {{type: array}}"
        raise InvalidInput(option("input_file"), reason)
    return {column: _kinds(declared, "string") for column, declared in items.get("properties", {}).items()}


def _kinds(declaration: Mapping[str, Any], default: str) -> list[str]:
    kinds = declaration.get("type", default)
    return [kinds] if isinstance(kinds, str) else kinds


def _distinct(groups: Iterable[Iterable[str]]) -> list[str]:
    return list(dict.fromkeys(chain.from_iterable(groups)))


def _literal_text(template: object) -> str:
    """Return an option's text without its expressions."""
    parts = split_template(template) if isinstance(template, str) else []
    return "".join(part for part in parts if isinstance(part, str))


def _item_fields(step: Step, language: Expressions) -> Iterator[str]:
    """Yield the fields of `item` that a step's expressions read."""
    http = [] if step.http is None else [step.http.url, step.http.json, step.http.params]
    templates = [step.args, step.batch_options, list(step.command), step.env, step.stdin, http]
    return chain.from_iterable(map(item_fields, expressions_in(prepared(templates, language.compile))))
