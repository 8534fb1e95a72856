"""Build the arguments of a model task from a row of an input file."""

from contextlib import suppress
from typing import Any

import msgspec

from wsaios.inference.formats.batch_lines import parse_line
from wsaios.kernel.errors import InputError, InvalidInput
from wsaios.scheduler.planning.model_inputs import check_messages, check_text
from wsaios.sdk.batch.rows.template import Template
from wsaios.tables.formats.mapping import missing_column
from wsaios.tables.formats.rows import Row


class RequestLines(msgspec.Struct, frozen=True):
    """Specifies the lines of a file in the OpenAI Batch format.

    Attributes:
        url: the URL that every line must have.
        model: the model that every line must name, or None if the command names the model.
    """

    url: str
    model: str | None


class Prompts(msgspec.Struct, frozen=True):
    """Specifies how rows become prompts.

    Attributes:
        embeds: whether the model takes `text`, rather than `prompt` or `messages`.
        template: the template, or None to use the column that is named like the argument.
        shared: `system`, `params` and `schema`, if given. Every task stores them, so that any scheduler asks the same.
        lines: set if each row is a whole request. The `params` in `shared` then override those of its body.
    """

    embeds: bool
    template: Template | None = None
    shared: dict[str, Any] = {}
    lines: RequestLines | None = None

    def arguments(self, row: Row, source: str) -> dict[str, Any]:
        """Return the task's arguments. Columns that the prompt does not use are left out.

        Raises:
            InputError: a column is missing or has the wrong type.
        """
        if self.lines is not None:
            return self._request(row, source, self.lines)
        main = "text" if self.embeds else "prompt"
        if self.template is not None:
            return {main: self.template.render(row, source), **self.shared}
        text, messages = row.values.get(main), None if self.embeds else row.values.get("messages")
        if not messages and main not in row.values and (self.embeds or messages is None):
            hint = f"; give a template with --prompt, or choose a column with --map {main}=COLUMN"
            raise missing_column(row, main, source, hint)
        if text and messages:
            reason = "both 'prompt' and 'messages' have a value; choose one with --map, such as --map prompt=prompt"
            raise InputError(source, row.place, reason)
        try:
            if messages or main not in row.values:
                return {"messages": check_messages("messages", _decoded(messages)), **self.shared}
            return {main: check_text(main, text), **self.shared}
        except InvalidInput as error:
            raise InputError(source, row.place, f"{error.field!r} {error.reason}") from None

    def _request(self, row: Row, source: str, lines: RequestLines) -> dict[str, Any]:
        try:
            arguments = parse_line(row.values, url=lines.url, model=lines.model).arguments
        except InvalidInput as error:
            raise InputError(source, row.place, f"{error.field!r} {error.reason}") from None
        return arguments | {"body": arguments["body"] | self.shared.get("params", {})}


def _decoded(cell: object) -> object:
    """Decode a cell that holds JSON text, which is the only way to put a list in a CSV file."""
    if isinstance(cell, str):
        with suppress(msgspec.MsgspecError):
            return msgspec.json.decode(cell)
    return cell
