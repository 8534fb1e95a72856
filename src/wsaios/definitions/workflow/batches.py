"""The batch of a workflow's step or of a trigger: its options, which may contain ``${ … }``, and its rows."""

from collections.abc import Iterable, Iterator, Mapping
from functools import cached_property
from typing import Any, Final

import msgspec

from wsaios.definitions.batch_definitions import Specs, new_definition, with_definition
from wsaios.definitions.batch_options import check_options, split_options
from wsaios.definitions.calls import stages_of
from wsaios.definitions.rendering import stage_columns
from wsaios.definitions.row_checks import RowCheck
from wsaios.definitions.template import Template, path_from, template_of
from wsaios.definitions.workflow.budget import Budget
from wsaios.definitions.workflow.null_texts import reporting_nulls
from wsaios.definitions.workflow.template import Compile, expressions_in, filled, prepared, split_template
from wsaios.kernel.batches.batch_definition import BatchDefinition, definition_of
from wsaios.kernel.codec.json_value import JsonValue
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.expression import Expression
from wsaios.kernel.message import option
from wsaios.kernel.storage.batch_meta import Meta
from wsaios.kernel.tasks.task import Batch, Codec, NewTask

ROW_TEMPLATES: Final = ("prompt", "then_prompt")
"""The options that are themselves templates, with ``{column}`` placeholders."""
MAX_BYTES: Final = 128 << 20
"""The size of all rows of a draft together. The core holds them in memory."""
_ANY_SIZE: Final = 1 << 62
Context = Mapping[str, JsonValue]


class PreparedBatch:
    """The options of a batch, with their expressions compiled.

    An expression in a prompt becomes a placeholder for an added column, ``$1``, ``$2`` and so on. Its value is thus
    inserted like that of any column, and is never read as a template.
    """

    def __init__(self, options: Mapping[str, Any], compiled: Compile) -> None:
        """Raise `InvalidExpression` or `InvalidInput` if an expression or a prompt is invalid."""
        self._columns: dict[str, Any] = {}
        self._options = {
            name: self._with_columns(value, compiled) if name in ROW_TEMPLATES else prepared(value, compiled)
            for name, value in options.items()
        }
        if "system" in options:
            self._options["system"] = reporting_nulls(self._options["system"])

    def expressions(self) -> Iterator[Expression]:
        """Yield every expression in the options."""
        return expressions_in([self._columns, self._options])

    def row_expressions(self) -> Iterator[Expression]:
        """Yield the expressions that are evaluated for each row."""
        return expressions_in(self._columns)

    def uses_column(self, name: str) -> bool:
        """Return whether the options read a row's column."""
        return any(path_from(name, placeholder) is not None for placeholder in self._placeholders)

    def needs_element(self, arguments: Iterable[str]) -> bool:
        """Return whether a row needs more than the step's `arguments` and the columns of the prompts' expressions."""
        if "prompt" not in self._options:
            return True
        columns = [*arguments, *self._columns]
        return any(all(path_from(name, placeholder) is None for name in columns) for placeholder in self._placeholders)

    @cached_property
    def _placeholders(self) -> list[str]:
        """What the prompts read from a row, and the column with its id."""
        options: dict[str, Any] = self._options
        later: Any = options.get("then_prompt")
        placeholders = stage_columns(filter(None, later if isinstance(later, list) else [later]))
        if prompt := options.get("prompt"):
            placeholders += template_of(prompt).columns
        if isinstance(id_column := options.get("id_column"), str):
            placeholders.append(id_column)
        return placeholders

    def check(self, handler: str, then: object, specs: Specs) -> None:
        """Check the options as far as they are known before any expression is evaluated. Raises `InvalidInput`."""
        known = {name: value for name, value in self._options.items() if not any(expressions_in(value))}
        if "cheap_model" in self._options.keys() - known.keys():
            raise InvalidInput(option("cheap_model"), "must be a literal name; write it without ${ }")
        checked = split_options(known)[0]
        if len(known) == len(self._options):
            new_definition(checked, handler, stages_of(handler, then or ()), specs)

    def draft(
        self, template: NewTask, meta: Mapping[str, Any], context: Context, specs: Specs, budget: Budget | None
    ) -> Draft:
        """Evaluate the options, and return a batch without rows. They will be copies of `template`.

        Raises:
            InvalidInput, ExpressionFailed: an option is invalid, or cannot be evaluated.
        """
        options: Any = filled(self._options, context, budget)
        return Draft(template, with_definition(meta, check_options(options), template, specs), specs)

    def columns(self, context: Context, budget: Budget | None) -> dict[str, Any]:
        """Return the columns that the prompts' expressions add to a row. Raises `ExpressionFailed`."""
        return {name: filled(value, context, budget) for name, value in self._columns.items()}

    def _with_columns(self, value: object, compiled: Compile) -> object:
        if isinstance(value, list):
            return [self._with_columns(element, compiled) for element in value]
        if not isinstance(value, str):
            return value
        text = between = ""
        for part in split_template(value):
            if isinstance(part, str):
                between += "${{" if part == "${" else part
            else:
                name = f"${len(self._columns) + 1}"
                self._columns[name] = prepared("${" + part.source + "}", compiled)
                # Refuse an open brace before the expression, which would join that of its placeholder.
                text += Template.parse(between, option("prompt"), allow_constant=True).text + "{" + name + "}"
                between = ""
        return text + between


class Draft:
    """A batch whose rows are being gathered. The core accepts it in one commit."""

    def __init__(self, template: NewTask, meta: Meta, specs: Specs) -> None:
        """Raise `InvalidInput` if the batch's stages cannot work together."""
        self.template = template
        self.batch = Batch(0, 0, template.handler, template.tenant, 0, meta=meta)
        self.definition: BatchDefinition = definition_of(meta)
        self.rows: list[bytes] = []
        self.size_bytes = 0
        self._check = None
        if self.definition.renders or self.definition.provider_batch:
            handlers = [template.handler, *(stage.handler for stage in template.then)]
            self._check = RowCheck(self.definition, handlers, specs, _ANY_SIZE)
        if self.definition.renders:
            template.codec = Codec.RAW.value

    def add(self, payload: bytes) -> None:
        """Add an encoded row. Raises `InvalidInput` if it does not fit the batch's options or its size."""
        if self.size_bytes + len(payload) > MAX_BYTES:
            advice = "put text that all rows share into " + option("system")
            raise InvalidInput("rows", f"together they exceed {MAX_BYTES >> 20} MiB; {advice}")
        if self._check is not None:
            self._check(msgspec.json.decode(payload))
        self.rows.append(payload)
        self.size_bytes += len(payload)
