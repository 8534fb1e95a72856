"""Turn the rows of a batch into the arguments of its handlers, as its definition says.

A batch whose definition `renders` stores each row as it was given, in JSON but under `Codec.RAW`, so that it is
never taken for a handler's arguments. Each stage appends its result to the row.
"""

from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Any, Final

import msgspec

from wsaios.definitions.batch_options import asking_except
from wsaios.definitions.cascade_options import WHOLE_REQUEST
from wsaios.definitions.model_inputs import GENERATION_ARGUMENTS, check_params, model_input
from wsaios.definitions.template import Template, path_from, template_of, value_of
from wsaios.kernel.batches.batch_definition import RESULT_SEPARATOR, BatchDefinition, apply_options
from wsaios.kernel.batches.classifier import EARLIER_LAYERS
from wsaios.kernel.codec.json_text import as_text
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.models.model_kinds import EMBEDDING_MODEL, LANGUAGE_MODEL, ModelKind
from wsaios.kernel.reports.views import PARTIAL_TEXT, with_ocr_warning
from wsaios.kernel.tasks.task import MODEL, HandlerSpec, kind_of

RESULT: Final = "result"
"""The name under which the template of a later stage finds the previous answer."""
ARGUMENTS: Final = "$arguments"
"""The reserved column that `row_with_arguments` and `unreadable_row` add."""
PARTIAL: Final = "$partial"
"""The reserved column that marks a row whose text lacks a part of its document."""
RECOGNISED: Final = "$ocr"
"""The reserved column that marks a row with text from OCR."""
FILE_DIGEST: Final = "$file"
"""The reserved column with the digest of a folder's file, of which a function may get only the path."""
FORMATS: Final = "$formats"
"""The reserved column with the `Row.formats` of a workbook's row."""
SHOWN: Final = "$shown"
"""The reserved column with the texts that later stages' prompts get in place of some columns, such as ``7.5%``.

A workflow's run has the texts of all its rows in an input of this name.
"""
UNREADABLE: Final = "unreadable_row"
"""The code of the error with which an `unreadable_row` fails."""
_RESERVED: Final = frozenset({ARGUMENTS, FILE_DIGEST, FORMATS, PARTIAL, RECOGNISED, SHOWN})
_MODEL_ARGUMENTS: Final = frozenset({*GENERATION_ARGUMENTS, "url", "body"})
_REFUSED_FOR_WHOLE_REQUESTS: Final = asking_except("prompt", "multi_label")
"""A row with its own arguments does not use the template, and `multi_label` does nothing without labels."""
_DEFAULT: Final = BatchDefinition()
_decode_row: Final = msgspec.json.Decoder(dict[str, Any]).decode


class _Arguments(msgspec.Struct, array_like=True):
    """A row's arguments in stored form.

    `columns` maps an argument to the column that has its value. `values` has the arguments that are in no column.
    """

    columns: dict[str, str]
    values: dict[str, Any]


def row_arguments(definition: BatchDefinition, own: Mapping[str, Any]) -> dict[str, Any]:
    """Return the arguments with which a row calls its batch's first model. No other function builds them.

    `own` are those that the row has by itself: its filled template or its conversation, with its attachments.

    Raises:
        InvalidInput: the definition cannot apply to the row.
    """
    if "url" in own and own.keys() == {"url", "body"}:
        _check_whole_request(definition)
    if "schema" in own and definition.labels is not None:
        raise InvalidInput("schema", "a row cannot have its own, because the batch has labels")
    if "params" in own and definition.params is not None:
        check_params("params", own["params"])
    return apply_options(definition, own)


def template_arguments(template: Template, kind: ModelKind, columns: Mapping[str, Any]) -> dict[str, Any]:
    """Return the own arguments of a row that fills a template. Raises as `Template.render`."""
    return {kind.input_name: template.render(columns)}


def render_row(
    definition: BatchDefinition, row: Mapping[str, Any], handler: str, spec: HandlerSpec | None = None
) -> dict[str, Any]:
    """Return the arguments with which a stored row calls `handler`, the first one of its batch.

    Without a template the row is its own arguments, apart from its id and the columns that only later stages use.

    Raises:
        InvalidInput: the row lacks a value that the template needs, or the definition cannot apply to it.
    """
    kind = kind_of(spec) or (EMBEDDING_MODEL if definition.embeds else LANGUAGE_MODEL)
    if definition.prompt is not None and ARGUMENTS not in row:
        return row_arguments(definition, template_arguments(template_of(definition.prompt), kind, row))
    if (reason := why_unreadable(row)) is not None:
        raise InvalidInput("row", reason, code=UNREADABLE)
    return row_arguments(definition, _own_arguments(definition, kind, row, handler, spec))


def template_warning(definition: BatchDefinition, stored: bytes, reported: str = "") -> str:
    """Return a stored row's `prompt_warning`: that its text is partial, or else its `Template.warning`.

    `reported` is the warning from its model, which the mark for OCR must not hide.
    """
    with suppress(InvalidInput):
        row = decode_row(split_stored(stored)[0])
        if row.get(RECOGNISED) is True:
            return with_ocr_warning(PARTIAL_TEXT if row.get(PARTIAL) is True else reported)
        if row.get(PARTIAL) is True:
            return PARTIAL_TEXT
        if why_unreadable(row) is None and definition.prompt is not None:
            return template_of(definition.prompt).warning(row)
    return ""


def render_stage(template: str, row: Mapping[str, Any], result: object) -> str:
    """Return the prompt of a later stage, from the row and the previous handler's result.

    Raises:
        InvalidInput: the template needs a value that neither has.
    """
    shown = row.get(SHOWN)
    return template_of(template).render({**row, **(shown if isinstance(shown, dict) else {}), RESULT: result})


def render_payload(
    definition: BatchDefinition,
    stored: bytes,
    handler: str,
    spec: HandlerSpec | None,
    expensive: HandlerSpec | None = None,
) -> bytes:
    """Return the JSON payload with which a stored row calls the handler of its current stage.

    A cheap model also gets the system text and the schema in the settings of the `expensive` one. If it is an
    embedding model, it gets only the row's own text.

    Raises:
        InvalidInput: see `render_row` and `render_stage`.
    """
    row, result = split_stored(stored)
    if result is not None:
        template = definition.then_prompt(handler, stored)
        if template is None:
            return b"[%b]" % result
        return msgspec.json.encode([render_stage(template, decode_row(row), msgspec.json.decode(result))])
    if handler == definition.cheap_handler and kind_of(spec) is EMBEDDING_MODEL:
        params = {"params": {EARLIER_LAYERS: True}} if definition.cheap_layers else {}
        return msgspec.json.encode({"text": _own_text(definition, decode_row(row), expensive), **params})
    arguments = render_row(definition, decode_row(row), handler, spec)
    if handler == definition.cheap_handler:
        return msgspec.json.encode(_for_cheap_model(arguments, expensive))
    if definition.prompt is not None and len(arguments) == 1 and (spec is None or spec.model is None):
        # Only a worker knows whether this model takes `prompt` or `text`, and both kinds take a bare string.
        return msgspec.json.encode(list(arguments.values()))
    return msgspec.json.encode(arguments)


def stage_columns(templates: Iterable[str]) -> list[str]:
    """Return the placeholders in later stages' templates that come from the row, and not from ``{result}``."""
    return [column for text in templates for column in template_of(text).columns if path_from(RESULT, column) is None]


def split_stored(stored: bytes) -> tuple[bytes, bytes | None]:
    """Return the JSON of a stored row, and that of the last result if the row has passed a stage."""
    row, separator, results = stored.partition(RESULT_SEPARATOR)
    return row, results.rpartition(RESULT_SEPARATOR)[2] if separator else None


def decode_row(row: bytes) -> dict[str, Any]:
    """Decode the row that `split_stored` returns. Raises `InvalidInput` if it is not one."""
    try:
        return _decode_row(row)
    except msgspec.MsgspecError as error:
        raise InvalidInput("row", f"the ledger no longer has its columns: {error}") from None


def row_with_arguments(columns: Mapping[str, Any], arguments: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return a row to submit that holds both the input's `columns` and its own `arguments`.

    This is for readers that rename or convert columns. `render_row` gets the arguments back. To save space, an argument
    that equals a column is stored as that column's name.
    """
    converted = _Arguments({}, {})
    by_value = {id(value): column for column, value in columns.items()}
    for name, value in arguments.items():
        column = name if name in columns and _is_same(columns[name], value) else by_value.get(id(value))
        if column is None:
            converted.values[name] = value
        else:
            converted.columns[name] = column
    return {**columns, ARGUMENTS: [converted.columns, converted.values]}


def unreadable_row(columns: Mapping[str, Any], reason: str) -> Mapping[str, Any]:
    """Return a row to submit that fails for this reason, without a call."""
    return {**columns, ARGUMENTS: {UNREADABLE: reason}}


def why_unreadable(row: Mapping[str, Any]) -> str | None:
    """Return the reason of an `unreadable_row`, or None for any other row."""
    arguments = row.get(ARGUMENTS)
    return str(arguments[UNREADABLE]) if isinstance(arguments, dict) and UNREADABLE in arguments else None


def columns_of(row: Mapping[str, Any]) -> dict[str, Any]:
    """Return the input's columns in a stored row."""
    return {name: value for name, value in row.items() if name not in _RESERVED}


def columns_and_arguments(row: Mapping[str, Any]) -> dict[str, Any]:
    """Return the input's columns in a stored row, along with any arguments from `row_with_arguments`."""
    has_arguments = ARGUMENTS in row and why_unreadable(row) is None
    return columns_of(row) | (_stored_arguments(row) if has_arguments else {})


def _stored_arguments(row: Mapping[str, Any]) -> dict[str, Any]:
    try:
        given = msgspec.convert(row[ARGUMENTS], _Arguments)
        return {name: row[column] for name, column in given.columns.items()} | given.values
    except msgspec.ValidationError, KeyError:
        raise InvalidInput(ARGUMENTS, "this name is reserved; rename the column") from None


def _check_whole_request(definition: BatchDefinition) -> None:
    if definition.cheap_model is not None:
        raise InvalidInput("cheap_model", WHOLE_REQUEST)
    reason = "does not apply to a row that is a whole request"
    if definition.shared:
        name = min(definition.shared) if definition.labels is None else "labels"
        raise InvalidInput(name, f"{reason}; put it in the row's body")
    for name in _REFUSED_FOR_WHOLE_REQUESTS:
        if getattr(definition, name) != getattr(_DEFAULT, name):
            raise InvalidInput(name, reason)


def _for_cheap_model(arguments: dict[str, Any], expensive: HandlerSpec | None) -> dict[str, Any]:
    """Return the arguments with the expensive model's defaults, and with a request for logprobs."""
    params = check_params("params", arguments.get("params") or {})
    model = None if expensive is None else expensive.model
    settings = {} if model is None else {"system": model.system, "schema": model.schema}
    defaults = {name: value for name, value in settings.items() if value is not None}
    return defaults | arguments | {"params": params | {"logprobs": True}}


def _own_text(definition: BatchDefinition, row: Mapping[str, Any], expensive: HandlerSpec | None) -> str:
    """Return the text of a row without the instructions that all rows share, as far as those are known."""
    if definition.prompt is not None and ARGUMENTS not in row:
        values = [value_of(column, row) for column in dict.fromkeys(template_of(definition.prompt).columns)]
        return "\n".join(as_text(value) for value in values if value is not None)
    arguments = render_row(definition, row, definition.expensive_handler, expensive)
    return model_input(arguments, LANGUAGE_MODEL, system=None, params={}).text


def _is_same(first: object, second: object) -> bool:
    # Python's 1 equals both 1.0 and True, but their JSON differs.
    return first is second or (first == second and msgspec.json.encode(first) == msgspec.json.encode(second))


def _own_arguments(
    definition: BatchDefinition, kind: ModelKind, row: Mapping[str, Any], handler: str, spec: HandlerSpec | None
) -> dict[str, Any]:
    if ARGUMENTS in row:
        return _stored_arguments(row)
    unused = {column for text in definition.then_prompts.values() for column in template_of(text).wanted}
    if handler.startswith(MODEL):
        taken = _MODEL_ARGUMENTS | {kind.input_name}
        if "prompt" in row or "messages" in row or "text" in row:
            taken -= {"url", "body"}
    elif spec is None or spec.accepts is None:
        taken = frozenset(unused)
    else:
        taken = spec.accepts
    return {
        name: value
        for name, value in row.items()
        if name in taken or (name not in unused and name != definition.id_column)
    }
