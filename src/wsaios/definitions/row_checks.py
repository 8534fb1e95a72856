"""Check the rows of a batch against its definition and its stages, before any of them is accepted."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

import msgspec

from wsaios.definitions.batch_definitions import Specs, new_definition
from wsaios.definitions.batch_options import split_options
from wsaios.definitions.calls import stages_of
from wsaios.definitions.chains import Chain
from wsaios.definitions.decision_models import check_decision_row, max_labels_of
from wsaios.definitions.examples import with_examples
from wsaios.definitions.model_inputs import model_input
from wsaios.definitions.provider_batch_options import check_url
from wsaios.definitions.rendering import ARGUMENTS, render_row, stage_columns, why_unreadable
from wsaios.definitions.template import value_of
from wsaios.kernel.batches.batch_definition import BatchDefinition
from wsaios.kernel.codec.json_errors import json_type_name
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.message import option
from wsaios.kernel.tasks.signature import check_names


class RowCheck:
    """Checks the rows of one batch in order. `handlers` are those of its stages, and `specs` describes them.

    Creating it raises `InvalidInput` if the stages cannot work together, whatever the rows are.
    """

    def __init__(self, definition: BatchDefinition, handlers: Sequence[str], specs: Specs, max_bytes: int) -> None:
        self._definition = definition
        self._handler = handlers[0]
        self._spec = specs(handlers[0])
        self._max_bytes = max_bytes
        asked = filter(None, (handlers[0], definition.cheap_handler))
        self._max_labels = {name: most for name in asked if (most := max_labels_of(specs(name)))}
        self._chain = Chain(option("then"), handlers, specs, definition.then_prompts)
        self._placeholders = stage_columns(definition.then_prompts.values())
        self._ids: dict[str | int, int] = {}

    def __call__(self, row: Mapping[str, Any]) -> None:
        """Raise `InvalidInput` unless the next row gives a valid call, and has all that the later stages need."""
        definition = self._definition
        if not definition.renders or why_unreadable(row) is None:
            arguments = self._rendered(row) if definition.renders else row
            self._chain.check_answer(arguments)
            if definition.provider_batch:
                check_url(arguments.get("url"))
            for placeholder in self._placeholders:
                value_of(placeholder, row, "then_prompt")
        if definition.id_column is not None:
            self._check_id(definition.id_column, row.get(definition.id_column))

    def _rendered(self, row: Mapping[str, Any]) -> dict[str, Any]:
        spec = self._spec
        arguments = render_row(self._definition, row, self._handler, spec)
        if (size := len(msgspec.json.encode(arguments))) > self._max_bytes:
            raise InvalidInput("arguments", f"they are {size:,} bytes as JSON; the limit is {self._max_bytes:,}")
        templated = self._definition.prompt is not None and ARGUMENTS not in row
        if spec is not None:
            check_names(arguments, spec)
            if spec.model is not None and not templated and arguments.keys() != {"url", "body"}:
                complete = with_examples(arguments, self._definition.examples)
                model_input(complete, spec.model.kind, system=None, params={})
        if not templated:
            check_decision_row(arguments, self._max_labels)
        return arguments

    def _check_id(self, column: str, value: object) -> None:
        if type(value) is float and value.is_integer():
            value = int(value)
        if value is None or (isinstance(value, str) and not value.strip()):
            raise InvalidInput(column, "the row has no id in this column")
        if isinstance(value, bool) or not isinstance(value, str | int):
            raise InvalidInput(column, f"an id must be a string or an integer, not {json_type_name(value)}")
        if value in self._ids:
            raise InvalidInput(column, f"the id {value!r:.80} already appears in row {self._ids[value]}")
        self._ids[value] = len(self._ids) + 1


def first_calls(
    handler: str, rows: Iterable[Mapping[str, Any]], options: Mapping[str, Any], specs: Specs
) -> Iterator[Mapping[str, Any]]:
    """Yield the arguments with which each row would call `handler`, in a batch with these options of `submit_many`.

    Raises:
        InvalidInput: an option is invalid, or a row cannot be rendered.
    """
    stages = stages_of(handler, options.get("then") or ())
    definition = new_definition(split_options(options)[0], handler, stages, specs)
    spec = specs(handler)
    if not definition.renders:
        yield from rows
        return
    for number, row in enumerate(rows, 1):
        try:
            if why_unreadable(row) is None:
                yield with_examples(render_row(definition, row, handler, spec), definition.examples)
        except InvalidInput as error:
            raise error.in_row(number) from error
