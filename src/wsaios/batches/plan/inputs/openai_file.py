"""Recognize an input file in the OpenAI Batch format."""

from collections.abc import Mapping
from pathlib import Path
from typing import Final

from wsaios.batches.rows.prompts import RequestLines
from wsaios.definitions.batch_definitions import no_effect
from wsaios.inference.formats.batch_lines import is_batch_line, parse_line
from wsaios.kernel.errors import InputError, InvalidInput, InvalidLine
from wsaios.kernel.message import option
from wsaios.tables.content import Content
from wsaios.tables.formats.rows import Row
from wsaios.tables.options import TableOptions
from wsaios.tables.output.formats import writer_for
from wsaios.tables.table import Table

_PROMPT_COLUMNS: Final = ("prompt", "messages", "text")


def request_lines(content: Content, options: TableOptions, *, model_given: bool) -> RequestLines | None:
    """Return what all lines must share with the first one, or None if the file has another format.

    Raises:
        InputError: the first line is invalid, or neither it nor the command names a model.
    """
    source = content.name
    first = _first_row(content, options)
    if first is None or not is_batch_line(first.values) or not first.values.keys().isdisjoint(_PROMPT_COLUMNS):
        return None
    try:
        line = parse_line(first.values)
    except InvalidLine as error:
        raise InputError(source, first.place, f"{error.field!r} {error.reason}") from None
    if not (model_given or line.model):
        raise InputError(source, first.place, "'body.model' is missing; add it, or give " + option("model"))
    return RequestLines(line.url, None if model_given else line.model)


def refuse_options(options: Mapping[str, object]) -> None:
    """Raise `InvalidInput` if any of these options is set."""
    for name, value in options.items():
        if value:
            raise no_effect(name, "does not apply to a file in the OpenAI Batch format")


def refuse_other_output(out: str) -> None:
    """Raise `InvalidInput` unless the results go to JSON Lines."""
    if writer_for(Path(out)) is not None:
        raise InvalidInput(option("out"), "a file in the OpenAI Batch format gives JSON Lines; use a .jsonl file")


def _first_row(content: Content, options: TableOptions) -> Row | None:
    try:
        table = Table(content, content.name, options)
        return next(table.rows(), None) if table.kind in {"json", "jsonl"} else None
    except InputError:
        return None  # the check of the whole input reports it
