"""Read the arguments that a row of an input file has by itself. `row_arguments` adds those of its batch."""

import re
from collections.abc import Callable, Mapping
from functools import lru_cache
from typing import Any, Final

import msgspec

from wsaios.definitions.decision_models import check_decision_row
from wsaios.definitions.labels import labels_in
from wsaios.definitions.model_inputs import (
    TOKEN_LIMITS,
    check_takes_rows,
    check_text,
    conversation_of,
    merge_params,
    starts_with_system,
)
from wsaios.definitions.rendering import row_arguments, template_arguments
from wsaios.definitions.template import Template, decoded, is_blank
from wsaios.inference.formats.batch_lines import parse_line
from wsaios.inference.formats.requests import CHAT, is_request
from wsaios.kernel.batches.batch_definition import BatchDefinition
from wsaios.kernel.errors import InputError, InvalidInput, MissingColumn
from wsaios.kernel.message import option
from wsaios.kernel.models.model_kinds import EMBEDDING_MODEL, ModelKind
from wsaios.kernel.reports.views import BLANK_PROMPT
from wsaios.tables.formats.header import wanted_names
from wsaios.tables.formats.mapping import missing_column
from wsaios.tables.formats.numbers import plain_number
from wsaios.tables.formats.rows import Findings, Row

_CONVERSATIONS: Final = ("messages", "conversations", "conversation")
_SENT: Final = {"system": "its system text", "max_tokens": "its token limit"}
_USE_PARAM: Final = option("params") + " sets it for all rows, and a file in the OpenAI Batch format for each"
_NOT_SENT: Final = {
    **dict.fromkeys(
        ("tools", "tool_choice", "functions"),
        "a row's result is text; to get tool calls, use a file in the OpenAI Batch format",
    ),
    **dict.fromkeys(("temperature", "top_p", "max_completion_tokens", "response_format", "params"), _USE_PARAM),
}
_MAX_TOKENS: Final = 10**9
_MAYBE_THOUSANDS: Final = re.compile(r"[-+]?\d{1,3}\.\d{3}")

_Note = Callable[[str, str], None]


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
        kind: the kind of the model.
        request_options: the part of the batch's definition that shapes each request.
        template: the parsed template, or None to use the columns that are named like the arguments.
        lines: set if each row is a whole request. The `params` in `shared` then override those of its body.
        token_limit: the parameter that gets the column `max_tokens`.
        task_rows: whether a row may also have a task's other arguments: `params` and `schema`, or `url` and `body`.
        max_labels: the most labels of each decision model that gets the rows, by name.
    """

    kind: ModelKind
    request_options: BatchDefinition = BatchDefinition()
    template: Template | None = None
    lines: RequestLines | None = None
    token_limit: str = "max_tokens"  # noqa: S105  # not a password
    task_rows: bool = False
    max_labels: dict[str, int] = {}

    @property
    def shared(self) -> Mapping[str, Any]:
        """The arguments that all rows send."""
        return self.request_options.shared

    @property
    def definition(self) -> BatchDefinition | None:
        """The definition from which the scheduler will build the rows' arguments; None if they are sent as they are."""
        return self.request_options if self.request_options.renders and self.lines is None else None

    @property
    def mappable_names(self) -> frozenset[str]:
        """The names to which a column can be mapped."""
        names = {"prompt", "messages", *_SENT} if self.kind.writes_text else {self.kind.input_name}
        return frozenset(names | {"params", "schema", "url", "body"} if self.task_rows else names)

    @property
    def labels(self) -> dict[str, str] | None:
        """The labels for which the schema in `shared` stands, if it does."""
        return labels_in(self.shared.get("schema"))

    @property
    def gives_vectors(self) -> bool:
        """Whether the results are vectors. With labels, an embedding model answers with the nearest one."""
        return self.kind is EMBEDDING_MODEL and self.labels is None

    @property
    def overridden_columns(self) -> set[str]:
        """The columns whose place `shared` takes."""
        has_limit = not self.shared.get("params", {}).keys().isdisjoint(TOKEN_LIMITS)
        return self.shared.keys() & {"system"} | ({"max_tokens"} if has_limit else set())

    def own_arguments(
        self, row: Row, source: str, findings: Findings | None = None, *, decimal_comma: bool = False
    ) -> dict[str, Any]:
        """Return the row's own arguments. Columns that the prompt does not use are left out.

        `findings` gets a note on each column that is named like a field of a request, saying whether it is sent.

        Raises:
            InputError: a column is missing or has the wrong type.
        """
        if self.template is not None:
            try:
                return template_arguments(self.template, self.kind, row.values)
            except InvalidInput as error:
                raise template_error(error, row, source) from None

        def note(topic: str, text: str) -> None:
            if findings is not None and topic not in findings.notes:
                findings.add(topic, text)

        try:
            if self.lines is not None:
                arguments = parse_line(row.values, url=self.lines.url, model=self.lines.model).arguments
                body = merge_params(arguments["body"], self.shared.get("params", {}))
                _note_last_turn(body["messages"] if self.lines.url == CHAT else None, row, note)
                return arguments | {"body": body}
            if self.task_rows and is_request(row.values):
                return row.values
            check_takes_rows(self.kind)
            arguments = self._input(row, source)
        except InvalidInput as error:
            raise _in_row(error, row, source) from None
        if self.task_rows:
            arguments |= _task_arguments(row.values, self.kind)
        if self.kind.writes_text:
            _note_last_turn(arguments.get("messages"), row, note)
            self._add_columns(arguments, row, note, decimal_comma=decimal_comma)
            self._check_decision(arguments, row, source)
        return arguments

    def lacks_text(self, row: Row, source: str) -> bool:
        """Return whether the row's prompt is blank. Raises `InvalidInput` or `InputError` if it cannot give one."""
        if self.template is not None:
            return self.template.warning(row.values) == BLANK_PROMPT
        main = self.kind.input_name
        if main not in row.values or not is_blank(row.values[main]):
            return False
        # A conversation may take the place of the text.
        return main in self._input(msgspec.structs.replace(row, values=row.values | {main: ""}), source)

    def note_unmapped(self, row: Row, mapped: Row, used: set[str], findings: Findings) -> None:
        """Note the columns that would be sent or noted without a mapping, which uses only the columns `used`."""
        if self.kind.writes_text:
            for name, column in _request_columns(tuple(row.values)):
                if column not in used and name not in mapped.values and not _is_empty(row.values[column]):
                    reason = _NOT_SENT.get(name) or "only mapped columns are; to send it, add " + _mapping(name, column)
                    findings.add(f"unsent {name}", f"the column {column!r} is not sent: " + reason)

    def _check_decision(self, own: dict[str, Any], row: Row, source: str) -> None:
        if not self.max_labels:
            return
        try:
            check_decision_row(row_arguments(self.request_options, own), self.max_labels)
        except InvalidInput as error:
            raise InputError(source, row.place, error.reason) from None

    def _input(self, row: Row, source: str) -> dict[str, Any]:
        values = row.values
        main = self.kind.input_name
        text = values.get(main)
        column = "messages"
        if self.kind.writes_text and not text and not values.get(column):
            spellings = {name: column for column, name in wanted_names(values, _CONVERSATIONS).items()}
            names = (spellings.get(name, name) for name in _CONVERSATIONS)
            column = next((name for name in names if values.get(name)), column)
            # Beside a prompt, another column of such a name may hold anything.
            if main in values and not isinstance(decoded(values.get(column)), list):
                column = "messages"
        messages = values.get(column) if self.kind.writes_text else None
        if messages is None and main not in values:
            hint = (
                "; give a template with " + option("prompt") + ", or choose a column with " + _mapping(main, "COLUMN")
            )
            error = missing_column(row, main, source, hint)
            error.code = "no_prompt" if main == "prompt" else error.code
            raise error
        if text and messages:
            reason = "both 'prompt' and 'messages' have a value; choose one, such as with " + _mapping(
                "prompt", "prompt"
            )
            raise InputError(source, row.place, reason)
        if messages or main not in values:
            return {"messages": conversation_of(column, decoded(messages))}
        return {main: check_text(main, text)}

    def _add_columns(self, arguments: dict[str, Any], row: Row, note: _Note, *, decimal_comma: bool) -> None:
        """Add the row's system text and token limit. Another value is only noted, since the column may be data."""
        for name, column in _request_columns(tuple(row.values)):
            value = row.values[column]
            if _is_empty(value) or (name == "params" and self.task_rows and isinstance(value, dict)):
                continue
            if name in _NOT_SENT:
                problem: str | None = ": " + _NOT_SENT[name]
            elif name == "system":
                problem = self._add_system(arguments, value, row)
            else:
                problem = self._add_token_limit(arguments, _count(value, decimal_comma=decimal_comma), row)
            if problem is None:
                note(f"sent {name}", f"a row's value in the column {column!r} is sent as {_SENT[name]}")
            else:
                note(f"unsent {name}", f"the column {column!r} is not sent" + problem)

    def _add_system(self, arguments: dict[str, Any], value: object, row: Row) -> str | None:
        if "system" in self.shared:
            return ": " + option("system") + " replaces it"
        if not isinstance(value, str):
            return f" where it is not text, as in {row.place}"
        if "messages" in arguments and starts_with_system(arguments["messages"]):
            return f" where the conversation starts with a system message, as in {row.place}"
        arguments["system"] = value
        return None

    def _add_token_limit(self, arguments: dict[str, Any], count: int | None, row: Row) -> str | None:
        # Stored rows repeat the batch's parameters beside their limit, and digests of submissions cover those rows.
        params = arguments.get("params", self.shared.get("params", {}))
        if not params.keys().isdisjoint(TOKEN_LIMITS):
            return f": the parameter {min(params.keys() & TOKEN_LIMITS)} replaces it"
        if count is None:
            return f" where it is not a whole number above 0, as in {row.place}"
        arguments["params"] = params | {self.token_limit: count}
        return None


def _mapping(argument: str, column: str) -> str:
    return option("mapping", column, key=argument)


def _in_row(error: InvalidInput, row: Row, source: str) -> InputError:
    """Return the error with the row's place in its file, unless it has that already."""
    return error if isinstance(error, InputError) else InputError(source, row.place, f"{error.field!r} {error.reason}")


def template_error(error: InvalidInput, row: Row, source: str) -> InputError:
    """Return the error of a template that cannot be rendered, with the row's place in its file."""
    if isinstance(error, MissingColumn):
        return missing_column(row, error.column, source, error.hint)
    return InputError(source, row.place, error.reason)


def sent_columns(findings: Findings) -> list[str]:
    """Return which of `system` and `max_tokens` any row has sent, given the findings of `Prompts.own_arguments`."""
    return [name for name in _SENT if f"sent {name}" in findings.notes]


@lru_cache(maxsize=64)
def _request_columns(columns: tuple[str, ...]) -> tuple[tuple[str, str], ...]:
    """Return each field of a request that a column is named like, and that column."""
    fields = (*_SENT, *_NOT_SENT)
    spelled = wanted_names(columns, fields)
    return tuple((spelled.get(column, column), column) for column in columns if spelled.get(column, column) in fields)


def _task_arguments(values: dict[str, Any], kind: ModelKind) -> dict[str, Any]:
    """Return the values that can be a task's arguments as they are. An empty one turns off the model's default."""
    types: dict[str, Any] = {"params": dict}
    if kind.writes_text:
        types |= {"schema": dict | None, "system": str | None}
    return {name: values[name] for name in types if name in values and isinstance(values[name], types[name])}


def _count(value: object, *, decimal_comma: bool) -> int | None:
    """Return a cell as a whole number above 0, or None. Text such as 1.000 is never read as 1."""
    text = plain_number(str(value), decimal_comma=decimal_comma)
    try:
        number = float(text)
    except ValueError:
        return None
    is_count = 0 < number <= _MAX_TOKENS and number.is_integer() and not _MAYBE_THOUSANDS.fullmatch(text)
    return int(number) if is_count else None


def _is_empty(value: object) -> bool:
    return value.strip() in {"", "[]"} if isinstance(value, str) else value in (None, [], {})


def _note_last_turn(messages: list[dict[str, Any]] | None, row: Row, note: _Note) -> None:
    if messages and messages[-1]["role"] == "assistant":
        note(
            "last turn",
            f"a conversation ends with an assistant's turn, first in {row.place}; it is sent as it is, so the model "
            "may continue that turn or answer nothing; to have the question answered anew, remove the turn",
        )
