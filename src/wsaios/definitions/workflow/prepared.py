"""Steps and workflow outputs with their expressions compiled, and the step results that they read."""

from collections.abc import Collection, Mapping
from contextlib import suppress
from functools import cached_property, partial
from typing import Any, Final, cast

from wsaios.definitions.rendering import SHOWN
from wsaios.definitions.workflow.address import UrlTemplate
from wsaios.definitions.workflow.batches import PreparedBatch
from wsaios.definitions.workflow.budget import Budget
from wsaios.definitions.workflow.definition import Step, command_templates, handler_of
from wsaios.definitions.workflow.null_texts import reporting_nulls
from wsaios.definitions.workflow.number_formats import NumberFormats
from wsaios.definitions.workflow.row_columns import (
    computed_columns,
    deciding_columns,
    input_of,
    is_blank_row,
    listed_inputs,
)
from wsaios.definitions.workflow.shared_values import compile_for_elements
from wsaios.definitions.workflow.template import Compile, Template, expressions_in, filled, prepared, written
from wsaios.kernel.codec.json_value import JsonValue
from wsaios.kernel.errors import ExpressionFailed
from wsaios.kernel.expression import Expression, Expressions
from wsaios.kernel.tasks.task import MODEL

Context = Mapping[str, JsonValue]
_PLACEHOLDER_TEXTS: Final = "placeholder texts"
"""A key of the context that no expression can name. Its texts replace those columns of the element's row."""


class PreparedStep:
    """A step whose expressions are compiled.

    Attributes:
        reads: the ids of the steps that any of its expressions reads.
        argument_reads: the subset that its arguments read.
        filter_reads: the subset that its event filter reads.
        error_reads: the subset whose `error` it reads.
        expressions: all its expressions.
        conditions: its `when`, and the filter of its `wait_for`.
        batch: its options, if its elements run as a batch.
    """

    def __init__(self, step: Step, language: Expressions) -> None:
        """Compile the step's expressions.

        Raises:
            InvalidExpression: an expression is invalid. This cannot happen if the plan was validated with the same
                `language`.
        """
        compiled: Compile = partial(compile_for_elements, language) if step.foreach else language.compile
        self.step = step
        self._when = compiled(step.when) if step.when else None
        self._foreach = compiled(step.foreach) if step.foreach else None
        wait_for = step.wait_for
        self._filter = compiled(wait_for.filter) if wait_for is not None and wait_for.filter else None
        self._args = prepared(command_templates(step) if step.command else step.args, compiled)
        if step.command:
            self._args["stdin"] = reporting_nulls(self._args["stdin"], is_text=True)
        elif handler_of(step).startswith(MODEL):
            self._args = reporting_nulls(self._args)
        http = step.http
        call = {} if http is None else {"url": http.url, "json": http.json, "params": http.params}
        self._http = prepared({name: value for name, value in call.items() if value is not None}, compiled)
        if isinstance(self._http.get("url"), Template):
            self._http["url"] = UrlTemplate(*self._http["url"])
        alone = [expression for expression in (self._when, self._foreach, self._filter) if expression is not None]
        filled_in = [*expressions_in(self._args), *expressions_in(self._http)]
        self._of_each = list(filled_in)
        options = step.batch_options
        if options and not step.foreach:
            options.setdefault("hold", False)
        self.batch = PreparedBatch(options, compiled) if options else None
        self._element_is_row = self.batch is not None and ("prompt" in options or not step.args)
        if self.batch is not None:
            self._of_each += self.batch.row_expressions()
            filled_in += self.batch.expressions()
        self.expressions = [*alone, *filled_in]
        self.conditions = [expression for expression in (self._when, self._filter) if expression is not None]
        self._filled_in = filled_in
        self.argument_reads = reads(filled_in)
        self.filter_reads = reads([] if self._filter is None else [self._filter])
        self.reads = reads(self.expressions) if alone else self.argument_reads
        self.error_reads = _error_reads(self.expressions)
        self._input = input_of(step)
        self._asks_about_elements = bool(step.foreach) and step.model is not None
        self._listed_inputs = listed_inputs(step, language) if self._asks_about_elements else set()
        self._deciding_columns = deciding_columns(step, language) if self._listed_inputs else []
        self._computed_columns = computed_columns(step, language) if self._asks_about_elements else set()

    def with_number_formats(self, context: dict[str, Any]) -> dict[str, Any]:
        """Return an element's context with the texts that a model step's prompts get for its numbers, such as 7.5%."""
        formats: NumberFormats = context[SHOWN]
        item = context["item"]
        if not self._asks_about_elements or not isinstance(item, dict):
            return context
        texts = formats.of_equal_row(item) if self._input is None else formats.of_row(self._input, context["index"])
        inserted = {column: text for column, text in texts.items() if column not in self._computed_columns}
        return {**context, "item": item | inserted, _PLACEHOLDER_TEXTS: texts}

    def has_blank_row(self, context: Context, inputs: Collection[str]) -> bool:
        """Return whether the item is a row of one of these inputs, and has no text for the step's prompt."""
        return not self._listed_inputs.isdisjoint(inputs) and is_blank_row(context["item"], self._deciding_columns)

    def argument_paths(self) -> list[tuple[str, ...]]:
        """Return the paths of the values that its arguments and options read."""
        return [reference.path for expression in self._filled_in for reference in expression.references]

    def reads_input(self, names: set[str]) -> bool:
        """Return whether an expression may read one of these inputs of the run."""
        paths = (reference.path for expression in self.expressions for reference in expression.references)
        return any(path[0] == "input" and (len(path) == 1 or path[1] in names) for path in paths)

    def runs(self, context: Context) -> bool:
        """Return True if the step should run, or False if it is skipped.

        Raises:
            ExpressionFailed: `when` cannot be evaluated or is not a boolean.
        """
        return self._when is None or _truth(self._when, context, "when")

    def items(self, context: Context) -> list[JsonValue] | None:
        """Return the items that the step fans out over, or None if it has no `foreach` and runs once.

        Raises:
            ExpressionFailed: `foreach` cannot be evaluated or is not a list.
        """
        if self._foreach is None:
            return None
        value = self._foreach.evaluate(context)
        if not isinstance(value, list):
            raise ExpressionFailed(self._foreach.source, f"foreach needs a list, not {type(value).__name__}")
        return value

    def event_context(self, data: JsonValue) -> JsonValue:
        """Return the value of the variable `event` for an awaited event that carries `data`."""
        wait_for = self.step.wait_for
        return {"name": "" if wait_for is None else wait_for.event, "data": data}

    def takes(self, context: Context) -> bool:
        """Return whether the event in `context` passes the step's filter.

        Raises:
            ExpressionFailed: the filter cannot be evaluated or is not a boolean.
        """
        return self._filter is None or _truth(self._filter, context, "a filter")

    def needs_missing(self, context: Context, missing: set[str], *, aligned: set[str]) -> bool:
        """Return whether a null would be sent in place of an element that has no result in one of the steps `missing`.

        The steps in `aligned` have as many elements as this one, and none at this element's index.
        """
        lists = reads([] if self._foreach is None else [self._foreach])
        is_null = not lists.isdisjoint(missing) and context["item"] is None
        if is_null and self._element_is_row:
            return True
        for expression in self._of_each:
            of_item = any(reference.path[0] == "item" for reference in expression.references)
            if (of_item and (is_null or lists & aligned)) or reads([expression]) & missing:
                # `arguments` reports the failure.
                with suppress(ExpressionFailed):
                    if expression.evaluate(context) is None:
                        return True
        return False

    def inserts_null(self, context: Context, passed_on: set[str]) -> bool:
        """Return whether the request would use the null that one of the steps `passed_on` has at this element's index.

        Unlike in `needs_missing`, a null element alone is no reason: the prompts may replace it, or not read it.
        """
        lists = reads([] if self._foreach is None else [self._foreach])
        is_null = not lists.isdisjoint(passed_on) and context["item"] is None
        is_null_row = is_null and self._element_is_row
        if is_null_row and (self.batch is None or self.batch.needs_element(self._args.keys())):
            return True
        for expression in self._inserted:
            of_item = any(reference.path[0] == "item" for reference in expression.references)
            if (of_item and is_null) or reads([expression]) & passed_on:
                try:
                    if expression.evaluate(context) is None:
                        return True
                except ExpressionFailed:
                    # A row that is null has no fields to read. `arguments` reports any other failure.
                    if of_item and is_null_row:
                        return True
        return False

    @cached_property
    def _inserted(self) -> list[Expression]:
        """The expressions whose values go into an element's request. With a `prompt`, an argument may be unused."""
        if self.batch is None or "prompt" not in self.step.batch_options:
            return self._of_each
        used = [value for name, value in self._args.items() if self.batch.uses_column(name)]
        return [*expressions_in(used), *self.batch.row_expressions()]

    def row(self, context: Context, budget: Budget | None) -> dict[str, Any]:
        """Return the row that an element is in the step's batch. Raises as `arguments`."""
        assert self.batch is not None
        row = self.arguments(context, budget) | self.batch.columns(context, budget)
        if not self._element_is_row:
            return row
        item = context["item"]
        texts = cast("dict[str, JsonValue]", context.get(_PLACEHOLDER_TEXTS, {}))
        return (item if isinstance(item, dict) else {"item": item}) | texts | row

    def arguments(self, context: Context, budget: Budget | None = None) -> dict[str, Any]:
        """Return the arguments for the step's handler or model. For an `http` step, the handler is `api`.

        `context` holds `input`, `steps` and `run`, plus `item` and `index` with `foreach`, and `event` with `wait_for`.

        Raises:
            ExpressionFailed: an expression cannot be evaluated.
        """
        http = self.step.http
        if http is None:
            values: Any = filled(self._args, context, budget)
            return _step_arguments(self.step, values)
        call = cast("dict[str, Any]", filled(self._http, context, budget))
        call["method"] = http.method
        call["allow_private"] = http.allow_private
        if self.step.timeout_s is not None:
            call["timeout"] = self.step.timeout_s
        return call


def _step_arguments(step: Step, values: dict[str, Any]) -> dict[str, Any]:
    """Convert a step's filled templates to the arguments of its handler. A command gets only text."""
    if step.command:
        return {
            "argv": [written(word) for word in values["command"]],
            "env": {name: written(value) for name, value in values["env"].items()},
            "cwd": written(values["cwd"]) if step.cwd else None,
            "stdin": written(values["stdin"]),
        }
    return {"name": step.workflow, "version": step.version, "values": values} if step.workflow else values


class Output:
    """A workflow's compiled `output` template. `reads` and `error_reads` are as in `PreparedStep`."""

    def __init__(self, value: Any, language: Expressions) -> None:
        self._value = prepared(value, language.compile)
        self.expressions = list(expressions_in(self._value))
        self.reads = reads(self.expressions)
        self.error_reads = _error_reads(self.expressions)

    def value(self, context: Context, budget: Budget | None = None) -> JsonValue:
        """Evaluate the output in a context that holds `input`, `steps` and `run`.

        Raises:
            ExpressionFailed: an expression cannot be evaluated.
        """
        return filled(self._value, context, budget)


def reads(expressions: Any) -> frozenset[str]:
    """Return the ids of the steps that the expressions read."""
    every = (reference.path for expression in expressions for reference in expression.references)
    return frozenset(path[1] for path in every if path[0] == "steps" and len(path) > 1)


def _error_reads(expressions: list[Expression]) -> frozenset[str]:
    paths = (reference.path for expression in expressions for reference in expression.references)
    return frozenset(path[1] for path in paths if path[0] == "steps" and path[2:3] == ("error",))


def _truth(expression: Expression, context: Context, what: str) -> bool:
    value = expression.evaluate(context)
    if not isinstance(value, bool):
        raise ExpressionFailed(expression.source, f"{what} needs true or false, not {type(value).__name__}")
    return value
