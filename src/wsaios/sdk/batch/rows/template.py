"""Prompt templates with ``{column}`` placeholders."""

import re
from typing import Final

import msgspec

from wsaios.kernel.errors import InvalidInput
from wsaios.tables.formats.mapping import missing_column
from wsaios.tables.formats.rows import Row

_TOKEN: Final = re.compile(r"(\{\{|\}\}|\{[^{}]+\}|[{}])")
_BRACES: Final = "write {{ and }} for literal braces"


class Template(msgspec.Struct, frozen=True):
    """A parsed template: `columns[i]` goes between `literals[i]` and `literals[i + 1]`."""

    text: str
    literals: tuple[str, ...]
    columns: tuple[str, ...]

    @classmethod
    def parse(cls, text: str, option: str) -> "Template":
        """Parse a template. Everything between a pair of braces is a column name; there are no format options.

        Raises:
            InvalidInput: a brace is unmatched, or there is no placeholder. The error names `option`.
        """
        literals, columns, offset = [""], [], 0
        for token in _TOKEN.split(text):
            if token in {"{", "}"}:
                near = text[offset : offset + 20]
                raise InvalidInput(option, f"the brace at {near!r} belongs to no {{column}} placeholder; {_BRACES}")
            if token in {"{{", "}}"}:
                literals[-1] += token[0]
            elif token.startswith("{"):
                columns.append(token[1:-1])
                literals.append("")
            else:
                literals[-1] += token
            offset += len(token)
        if not columns:
            raise InvalidInput(option, "it has no {column} placeholder, so every row would get the same prompt")
        return cls(text, tuple(literals), tuple(columns))

    def render(self, row: Row, source: str) -> str:
        """Insert the row's values verbatim. Null is inserted as nothing, and any other non-string as JSON.

        Raises:
            InputError: the row lacks a column.
        """
        parts = [self.literals[0]]
        for column, literal in zip(self.columns, self.literals[1:], strict=True):
            if column not in row.values:
                raise missing_column(row, column, source, f"; check the placeholder in the prompt, or {_BRACES}")
            value = row.values[column]
            if not isinstance(value, str):
                value = "" if value is None else msgspec.json.encode(value).decode()
            parts += (value, literal)
        return "".join(parts)
