"""String templates, in which each ``${ … }`` is replaced by the value of its expression.

A string that consists of a single expression yields that value with its type. In any other string, non-string values
are inserted as JSON. ``$${`` is a literal ``${``. Inserted values are never expanded again.
"""

import re
from collections.abc import Callable, Iterator, Mapping
from typing import Any, Final, NamedTuple

import msgspec

from wsaios.definitions.workflow.budget import Budget, evaluate
from wsaios.kernel.codec.json_value import JsonValue
from wsaios.kernel.errors import InvalidExpression
from wsaios.kernel.expression import Expression

_BEGIN: Final = re.compile(r"\$\$\{|\$\{")
# Fast path for the most common template: a single dotted name.
_ALONE: Final = re.compile(r"\$\{ *([A-Za-z_][A-Za-z0-9_.]*) *\}", re.ASCII)
_INSIDE: Final = re.compile(
    r"""[rR](?:"[^"\n]*"|'[^'\n]*')|(?P<q>\"{3}|'{3})(?:\\.|(?!(?P=q)).)*(?P=q)|"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|[{}]""",
    re.DOTALL,
)
_LONGEST: Final = 5_000
"""The number of characters searched for a closing brace. No valid expression is this long."""

_encode: Final = msgspec.json.Encoder().encode
Compile = Callable[[str], Expression]


class Placeholder(NamedTuple):
    """The source of an expression and its offset in the template string."""

    source: str
    position: int


class Template(NamedTuple):
    """A compiled template. `whole` is true if it consists of a single expression."""

    parts: tuple[str | Expression, ...]
    whole: bool

    def fill(self, context: Mapping[str, JsonValue], budget: Budget | None = None) -> JsonValue:
        """Evaluate the template in `context`.

        Raises:
            ExpressionFailed: an expression cannot be evaluated.
        """
        if self.whole:
            (expression,) = self.parts
            return expression if isinstance(expression, str) else evaluate(expression, context, budget)
        return "".join(
            part if isinstance(part, str) else written(evaluate(part, context, budget)) for part in self.parts
        )


def split_template(text: str) -> list[str | Placeholder]:
    """Split a string into literal parts and placeholders.

    Raises:
        InvalidExpression: a ``${`` has no closing ``}``.
    """
    alone = _ALONE.fullmatch(text)
    if alone is not None:
        return [Placeholder(alone[1], alone.start(1))]
    parts: list[str | Placeholder] = []
    at = 0
    while (begin := _BEGIN.search(text, at)) is not None:
        if begin.start() > at:
            parts.append(text[at : begin.start()])
        if begin[0] == "$${":
            parts.append("${")
            at = begin.end()
            continue
        end = _end(text, begin.end())
        source = text[begin.end() : end]
        lead = len(source) - len(source.lstrip())
        parts.append(Placeholder(source.strip(), begin.end() + lead))
        at = end + 1
    if at < len(text) or not parts:
        parts.append(text[at:])
    return parts


def _end(text: str, start: int) -> int:
    depth = 0
    for match in _INSIDE.finditer(text, start, start + _LONGEST):
        if match[0] == "{":
            depth += 1
        elif match[0] == "}":
            if not depth:
                return match.start()
            depth -= 1
    raise InvalidExpression(text, "this ${ is not closed by a }", start - 2, "${")


def template(text: str, compiled: Compile) -> Template | str:
    """Compile a string into a `Template`, or return a plain string if it has no expressions.

    Raises:
        InvalidExpression: an expression is invalid.
    """
    if "${" not in text:
        return text
    parts = tuple(part if isinstance(part, str) else compiled(part.source) for part in split_template(text))
    if all(isinstance(part, str) for part in parts):
        return "".join(map(str, parts))
    return Template(parts, whole=len(parts) == 1)


def prepared(value: Any, compiled: Compile) -> Any:
    """Return a copy of a JSON value with its template strings compiled. Keys are never templates.

    Raises:
        InvalidExpression: an expression is invalid.
    """
    if isinstance(value, str):
        return template(value, compiled)
    if isinstance(value, dict):
        return {key: prepared(item, compiled) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [prepared(item, compiled) for item in value]
    return value


def filled(value: Any, context: Mapping[str, JsonValue], budget: Budget | None = None) -> JsonValue:
    """Evaluate the templates of a prepared value in `context`.

    The result is a new structure, but values taken from `context` are not copied.

    Raises:
        ExpressionFailed: an expression cannot be evaluated.
    """
    if isinstance(value, Template):
        return value.fill(context, budget)
    if isinstance(value, dict):
        return {key: filled(item, context, budget) for key, item in value.items()}
    if isinstance(value, list):
        return [filled(item, context, budget) for item in value]
    plain: JsonValue = value
    return plain


def expressions_in(value: Any) -> Iterator[Expression]:
    """Yield every expression in a prepared value."""
    if isinstance(value, Template):
        yield from (part for part in value.parts if not isinstance(part, str))
    elif isinstance(value, dict | list):
        for item in value.values() if isinstance(value, dict) else value:
            yield from expressions_in(item)


def written(value: JsonValue) -> str:
    """Return a value as it is inserted into a string: unchanged if it is a string, otherwise as JSON."""
    return value if isinstance(value, str) else _encode(value).decode()
