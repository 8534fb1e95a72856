"""Prompt templates with ``{column}`` placeholders, which may have a path: ``{turns[0]}``, ``{meta.lang}``."""

import re
from collections.abc import Mapping
from contextlib import suppress
from functools import lru_cache
from typing import Any, Final

import msgspec

from wsaios.kernel.codec.json_errors import json_type_name
from wsaios.kernel.codec.text import closest_column_hint, listed
from wsaios.kernel.errors import InvalidInput, MissingColumn
from wsaios.kernel.reports.views import BLANK_PROMPT, NULL_IN_PROMPT

MAX_PROMPT_CHARS: Final = 64 << 20
_MAX_PATH_CHARS: Final = 2000
_TOKEN: Final = re.compile(r"(\{\{|\}\}|\{[^{}]+\}|[{}])")
_STEP: Final = re.compile(r"""\.([^.\[\]]+)|\["([^"]*)"\]|\['([^']*)'\]|\[([^\[\]]+)\]""")
_INDEX: Final = re.compile(r"-?[0-9]{1,9}")
_INVISIBLE: Final = re.compile(r"[\s\u200b-\u200d\ufeff]*+")
_IN_BRACES: Final = re.compile(r"\\[A-Za-z]{2,}\*?(?:\{[^{}]*\})+|\{([^{}]+)\}")
_BRACES: Final = "write {{ and }} for literal braces"


def texts_in_braces(text: str) -> list[str]:
    r"""Return what stands in each innermost pair of braces, unless it follows a LaTeX command such as ``\boxed``."""
    return [inner for inner in _IN_BRACES.findall(text) if inner]


class Template(msgspec.Struct, frozen=True):
    """A parsed template: `columns[i]` goes between `literals[i]` and `literals[i + 1]`."""

    text: str
    literals: tuple[str, ...]
    columns: tuple[str, ...]

    @classmethod
    def parse(cls, text: str, option: str, *, allow_constant: bool = False) -> Template:
        """Parse a template. Between a pair of braces is a column name or a path; there are no format options.

        Raises:
            InvalidInput: a brace is unmatched, or there is no placeholder without `allow_constant`. It names `option`.
        """
        literals = [""]
        columns = []
        offset = 0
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
        if not columns and not allow_constant:
            raise InvalidInput(option, "it has no {column} placeholder, so every row would get the same prompt")
        return cls(text, tuple(literals), tuple(columns))

    @property
    def wanted(self) -> tuple[str, ...]:
        """The columns to look for: each placeholder as it is written, then the column at which each path starts."""
        return (*self.columns, *(steps[0].before for column in self.columns if (steps := _steps(column))))

    @property
    def in_double_braces(self) -> list[str]:
        """The texts between ``{{`` and ``}}`` that have no further braces, and so may be meant as placeholders."""
        return [text for literal in self.literals for text in texts_in_braces(literal)]

    def warning(self, values: Mapping[str, Any]) -> str:
        """Return a row's `prompt_warning`, if it has no text for any placeholder or null for one; otherwise empty."""
        inserted = [value_of(column, values) for column in self.columns]
        if all(map(is_blank, inserted)):
            return BLANK_PROMPT
        return NULL_IN_PROMPT if None in inserted else ""

    def render(self, values: Mapping[str, Any]) -> str:
        """Insert the row's values verbatim. Null is inserted as nothing, and any other non-string as JSON.

        Raises:
            InvalidInput: the row lacks a path, or a column (`MissingColumn`), or the result is too long.
        """
        parts = [self.literals[0]]
        length = 0
        for column, literal in zip(self.columns, self.literals[1:], strict=True):
            value = inserted_text(value_of(column, values))
            length += len(value)
            if length > MAX_PROMPT_CHARS:
                raise InvalidInput("prompt", f"filled in, it has more than {MAX_PROMPT_CHARS:,} characters")
            parts += (value, literal)
        return "".join(parts)


@lru_cache(maxsize=64)
def template_of(text: str) -> Template:
    """Parse a template that has been validated. Recent ones are cached."""
    return Template.parse(text, "prompt")


def inserted_text(value: object) -> str:
    """Return a value as a template inserts it."""
    if isinstance(value, str):
        return value
    return "" if value is None else msgspec.json.encode(value).decode()


def is_blank(value: object) -> bool:
    """Return whether a cell is null, has only invisible characters, or is an empty list or object."""
    return _INVISIBLE.fullmatch(value) is not None if isinstance(value, str) else value in (None, [], {})


def value_of(placeholder: str, values: Mapping[str, Any], field: str = "prompt") -> object:
    """Return a placeholder's value. A column of exactly that name wins over a path. Raises as `Template.render`."""
    return values[placeholder] if placeholder in values else _follow(placeholder, values, field)


def path_from(column: str, placeholder: str) -> tuple[str, ...] | None:
    """Return the keys and indexes that follow `column` in a placeholder, or None if it starts elsewhere."""
    steps = _steps(placeholder)
    if placeholder == column:
        return ()
    return tuple(step.key for step in steps) if steps and steps[0].before == column else None


class _Step(msgspec.Struct, frozen=True):
    """One key or index of a path. `before` is the part of the path that leads to it."""

    before: str
    key: str


def decoded(cell: object) -> object:
    """Decode a cell that holds JSON text, which is the only way to put a list or an object in a CSV file."""
    if isinstance(cell, str):
        with suppress(msgspec.MsgspecError, RecursionError):
            return msgspec.json.decode(cell)
    return cell


@lru_cache(maxsize=256)
def _steps(placeholder: str) -> tuple[_Step, ...]:
    """Return the keys and indexes with which a placeholder ends; nothing if it is not a path."""
    if len(placeholder) > _MAX_PATH_CHARS:
        return ()
    steps: list[_Step] = []
    end = len(placeholder)
    for match in reversed(list(_STEP.finditer(placeholder, 1))):
        if match.end() != end:
            break
        end = match.start()
        steps.insert(0, _Step(placeholder[:end], next(group for group in match.groups() if group is not None)))
    return tuple(steps)


def _follow(placeholder: str, values: Mapping[str, Any], field: str) -> object:
    """Return the value at a path, which starts at the longest column name that it begins with."""
    steps = _steps(placeholder)
    start = max((at for at, step in enumerate(steps) if step.before in values), default=None)
    if start is None:
        hint = f"; a path needs the column {steps[0].before!r}" if steps else ""
        hint += f"; check the placeholder in the prompt, or {_BRACES}"
        raise MissingColumn(field, placeholder, listed(values), hint, closest_column_hint(placeholder, values))
    value = values[steps[start].before]
    for step in steps[start:]:
        value = decoded(value)
        if isinstance(value, dict) and step.key in value:
            value = value[step.key]
        elif isinstance(value, list) and _INDEX.fullmatch(step.key) and -len(value) <= int(step.key) < len(value):
            value = value[int(step.key)]
        else:
            reason = f"the placeholder {{{placeholder}}} has no value: {step.before!r} {_described(value)}"
            raise InvalidInput(field, reason)
    return value


def _described(value: object) -> str:
    if isinstance(value, dict):
        return f"has the keys {listed(value)}" if value else "is an empty object"
    if isinstance(value, list):
        return f"is a list of length {len(value)}, whose indexes start at [0]" if value else "is an empty list"
    if value is None or value == "":
        return "is empty"
    return "is text, not a list or an object in JSON" if isinstance(value, str) else f"is {json_type_name(value)}"
